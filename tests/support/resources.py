"""A check that a request leaves nothing for the garbage collector (safety rule 42).

It inspects only the collector's youngest generation, which holds the objects that the request has
created. Its cost therefore does not depend on the size of the process.
"""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from inspect import isfunction

from faunadb.fql.runtime.state import Runtime
from faunadb.store.transaction import QueryView
from support.store.memory import MemoryTransaction

# Not even a cache may keep one of these, because each refers to a store reader.
_REQUEST_SCOPED = frozenset({Runtime, QueryView, MemoryTransaction})
_CHECKED_MODULES = (
    "faunadb.api", "faunadb.errors", "faunadb.fql", "faunadb.node", "faunadb.store",
)  # fmt: skip
# The fields of a migration form a tree with links to parents. It refers only to definitions.
_EXEMPT_MODULES = ("faunadb.fql.migrations",)


@contextmanager
def leaves_nothing_behind() -> Iterator[None]:
    """Run a block or a function with the collector off, and fail if it leaves a reader or a cycle.

    Nothing is checked if it raises, because the traceback still refers to its objects.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    gc.collect(0)
    try:
        yield
        held = _REQUEST_SCOPED.intersection(map(type, gc.get_objects(0)))
        names = sorted({each.__qualname__ for each in held} | _names_in_cycles())
        assert not names, f"these objects have outlived their request: {names}"
    finally:
        if was_enabled:
            gc.enable()


def _names_in_cycles() -> set[str]:
    """Return the product's classes and functions that only young reference cycles keep alive."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect(0)
    gc.set_debug(0)
    found = {each if isfunction(each) else type(each) for each in gc.garbage}
    gc.garbage.clear()
    return {
        each.__qualname__
        for each in found
        if (module := str(each.__module__)).startswith(_CHECKED_MODULES)
        and not module.startswith(_EXEMPT_MODULES)
    }
