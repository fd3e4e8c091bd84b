"""The limits on compiling queries and stored code on the event loop.

Compiling one text cannot be interrupted, so a long text is always left to a worker. Many short
texts are bounded by the time limit. Compiled code is cached, so a query that runs out of time gets
further on each attempt.
"""

import string

from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.runtime.state import Compiler, LambdaCode

PUNCTUATION_ON_LOOP_MAX = 4096  # Each comma, dot or bracket takes microseconds to compile.
CHARS_ON_LOOP_MAX = 64 * 1024
_DELETE_WORD_CHARS = dict.fromkeys(map(ord, string.ascii_letters + string.digits + "_ "))


def check_compilable(text: str, budget: Budget) -> None:
    """Raise `OverBudget` if compiling `text` would take too long on the event loop."""
    if budget.check_time is None:
        return
    if is_long(text):
        raise OverBudget("time")
    budget.check_time()


def is_long(text: str) -> bool:
    """Return whether `text` is too long to compile on the event loop."""
    return len(text) > PUNCTUATION_ON_LOOP_MAX and (
        len(text) > CHARS_ON_LOOP_MAX or punctuation_count(text) > PUNCTUATION_ON_LOOP_MAX
    )


def punctuation_count(text: str) -> int:
    """Return the number of characters other than those of words and spaces."""
    return len(text.translate(_DELETE_WORD_CHARS))


def within_budget(compiler: Compiler, budget: Budget) -> Compiler:
    """Return a compiler that calls `check_compilable` before it uses `compiler`."""
    return compiler if budget.check_time is None else _CheckedCompiler(compiler, budget)


class _CheckedCompiler:
    __slots__ = ("_budget", "_compiler")

    def __init__(self, compiler: Compiler, budget: Budget) -> None:
        self._compiler, self._budget = compiler, budget

    def function(self, text: str, source: str) -> LambdaCode:
        check_compilable(text, self._budget)
        return self._compiler.function(text, source)

    def expression(self, text: str, source: str) -> LambdaCode:
        check_compilable(text, self._budget)
        return self._compiler.expression(text, source)

    def closure(self, text: str, captures: tuple[str, ...], source: str) -> LambdaCode:
        check_compilable(text, self._budget)
        return self._compiler.closure(text, captures, source)

    def check(self, text: str) -> None:
        check_compilable(text, self._budget)

    def check_time(self) -> None:
        check_compilable("", self._budget)
