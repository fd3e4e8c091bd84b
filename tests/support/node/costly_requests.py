"""A search for the schemas and requests that take the most CPU time at some stage of a member.

A case is a set of choices, from which a schema, a secret and a request are built. The search starts
with random cases, and then keeps each change of one choice that makes the worst case more costly.
"""

import gc
import json
import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from faunadb.cache import CACHES
from faunadb.fql.auth.passwords import password_hash

Case = dict[str, Any]
Choices = Mapping[str, Sequence[Any]]

CODE = {
    "array": lambda size: f"[{'x,' * (size // 2)}0]",
    "object": lambda size: "{" + ",".join(f"a{n}:x" for n in range(size // 8)) + "}",
    "closures": lambda size: f"[{'y=>x,' * (size // 5)}0]",
    "loop": lambda size: f"Set.sequence(0, {size}).fold(0, (a, b) => a + b)",
}
# Each level of nesting has a type and a value, which both wrap those of the level below.
NESTINGS: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "tuple": ("[%s]", lambda value: [value]),
    "pair": ("[%s,Int]", lambda value: [value, 1]),
    "array": ("Array<%s>", lambda value: [value]),
    "object": ("{a:%s}", lambda value: {"a": value}),
    "wildcard": ("{*:%s}", lambda value: {"a": value}),
    "union": ("[%s]|[Null]", lambda value: [value]),
    "intersection": ("{a:%s}&{*:Any}", lambda value: {"a": value}),
}


def nested(nesting: str, depth: int, width: int, leaf: object) -> tuple[str, Any]:
    """Return a type whose innermost level is `Int`, and a value of its shape around `leaf`."""
    pattern, wrap = NESTINGS[nesting]
    annotation = "|".join(["Int", *map(str, range(width))])
    value = leaf
    for _ in range(depth):
        annotation = pattern % annotation
        value = wrap(value)
    return annotation, value


def worst_case(
    choices: Choices, cost: Callable[[Case], float], generator: random.Random, attempts: int
) -> tuple[float, Case]:
    """Return the highest cost that was found, with its case.

    The first value of each choice is preferred, because a case that is extreme in every way only
    meets the limit on its size.

    A cost that would be the highest is measured again and the lowest result counts, so that an
    interruption by another process cannot decide.
    """
    highest = 0.0
    worst: Case = {}
    for attempt in range(attempts):
        if attempt < attempts * 2 // 3:
            case = {
                name: values[0] if generator.random() < 0.5 else generator.choice(values)
                for name, values in choices.items()
            }
        else:
            name = generator.choice(list(choices))
            case = {**worst, name: generator.choice(choices[name])}
        found = cost(case)
        if found > highest and (found := min(found, cost(case), cost(case))) > highest:
            highest = found
            worst = case
    return highest, worst


def clear_caches() -> None:
    for cache in list(CACHES.caches):
        cache.clear()


@contextmanager
def stopwatch() -> Iterator[Callable[[], float]]:
    """Yield a function that returns the CPU seconds since the start, without garbage collection."""
    gc.disable()
    began_s = time.thread_time()
    try:
        yield lambda: time.thread_time() - began_s
    finally:
        gc.enable()


def hash_s() -> float:
    """Return the CPU seconds of one password hash, which any visitor can cause by design."""
    with stopwatch() as elapsed_s:
        for _ in range(5):
            password_hash("sesame", bytes(16))
        return elapsed_s() / 5


def body_of(text: object, **arguments: object) -> bytes:
    return json.dumps({"query": text, "arguments": arguments}, separators=(",", ":")).encode()
