"""The step budget, which limits the work of one evaluation.

The budget keeps a query on the event loop from delaying Raft heartbeats (safety rule 1 in
`docs/internals/safety.md`), and from allocating much memory there. A query that runs out
is abandoned without effects, and the node may evaluate it again on a worker with a larger budget.

A step is roughly one call or `STEP_BYTES` of data. Steps are charged before the work is done:

- A call of a lambda costs the size of its code (`compiler/scope.py`).
- A call of a built-in function costs the length of its strings and arrays (`registry.Method`).
- Processing a whole value costs its expanded size (`sizes.charge_value`).
- Any other loop or allocation whose size a query chooses must charge for itself.
- Work that cannot be interrupted calls `Runtime.require_worker` first.
- A built-in that is not in `SMALL_BUILT_INS` is not trusted to charge, and requires a worker.

On the event loop, a query refills its steps from a reserve (`Budget.refill`). The steps alone would
then allow too much memory, so each refill also checks how much the process has grown.

Note: the Python stack is limited too. `Budget.deep` means that the caller runs on a thread with a
stack of `STACK_BYTES_DEEP` and a recursion limit of `RECURSION_LIMIT_DEEP`. Without it, a deeply
recursive query is over budget just like a long one.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from faunadb.fql.wire.plans import PlanSample

if TYPE_CHECKING:
    from faunadb.fql.runtime.login_budget import LoginBudget

RECURSION_LIMIT_DEEP = 60_000  # 2,048 FQL frames of at most 20 Python frames each, plus a margin.
STACK_BYTES_DEEP = (
    64 * 1024 * 1024
)  # C code such as a JSON decoder ignores that limit and fills it.
FRAMES_MAX = 2048  # The maximum call depth, as in Fauna.
STEPS_ON_LOOP = 4_000  # What an evaluation on the event loop holds at a time: about 1 ms.
RESERVE_STEPS = 3_000_000  # A query draws further steps from these. Its time usually ends first.
OVERDRAFT_STEPS = 16_000  # What one operation, which cannot be interrupted, may take in advance.
DATA_STEPS_MAX = 32_000  # For whole values, whose copy or text can be allocated later and at once.
GROWTH_BYTES_MAX = 12 * 1024 * 1024  # Of the process, while a query draws from the reserve.
CLOCK_STEPS = 128  # On the event loop, the time limit is checked after this many steps.
NODES_PER_STEP = 8  # The operations of a function's code that one step may evaluate.
STEP_BYTES = 64  # The characters or bytes that one step may process.
ELEMENT_BYTES = 16  # The size of an array element or a field, besides its content.
COPIED_ELEMENTS_PER_STEP = 16  # For copying references, without looking at the elements.
ROW_STEPS = 20  # Reading, decoding and authorizing one row of a scan.
READ_STEPS = 10  # Reading one document by ID.
COLLATED_CHAR_STEPS = 8  # Collating one character of a string that is not ASCII.
WRITE_STEPS = 20
ENTRY_STEPS = 20  # Each entry of a document that has many entries in one index.
TYPE_ERROR_STEPS = 20  # Reporting one field type error in the response and its summary.
STEPS_IN_WORKER = 100_000_000
LOG_LINES_MAX = 10_000
VALUE_BYTES_MAX = 128 * 1024 * 1024  # The limit on the expanded size of a value, also in a worker.

_ITERATION = """
    aggregate any concat distinct drop every first firstWhere flatMap fold foldRight forEach
    includes isEmpty last lastWhere map nonEmpty order reduce reduceRight reverse take toSet
    toString where
"""
_CALENDAR = "add dayOfMonth dayOfWeek dayOfYear difference format month subtract toString year"
_LOOKUP = "all create firstWhere toString where"
# The built-ins that may run on the event loop, by owner. Add one only if it is common in short
# queries, and once `test_bounded_memory.py` has a sample of the worst argument for it.
SMALL_BUILT_INS = {
    "": "abort asc dbg desc log newId",
    "AccessProvider": f"{_LOOKUP} byName",
    "Array": "sequence",
    "Array#": f"""{_ITERATION} append at entries filter flatten indexOf indexWhere join lastIndexOf
        lastIndexWhere length prepend slice""",
    "Boolean#": "toString",
    "Bytes": "() fromBase64",
    "Bytes#": "toBase64 toString",
    "Collection": f"{_LOOKUP} () Deleted byName",
    "Collection#": f"{_LOOKUP} byId createData definition upsert",
    "Credential": f"{_LOOKUP} () byDocument byId",
    "Credential#": "login verify",
    "Credentials": "toString",
    "Database": f"{_LOOKUP} byName",
    "Date": "() fromString today",
    "Date#": f"{_CALENDAR} toTime",
    "Document#": "delete exists replace replaceData update updateData",
    "EventSource#": "map toString where",
    "FQL.Schema": "defForIdentifier",
    "Function": f"{_LOOKUP} () byName",
    "Function#": "definition toString",
    "ID": "()",
    "ID#": "toString",
    "Key": f"{_LOOKUP} () byId",
    "Math": """E Infinity NaN PI abs acos asin atan ceil cos cosh degrees exp floor hypot log log10
        max mean min pow radians round sign similarity sin sinh sqrt sum tan tanh trunc""",
    "Null#": "toString",
    "Number#": "toFixed toInt toString",
    "Object": "assign entries fromEntries hasPath keys select toString values",
    "Query": "identity isEnvProtected isEnvTypechecked token",
    "Role": f"{_LOOKUP} byName",
    "Set": "average count countDistinct max min paginate percentile sequence single sum",
    "Set#": f"""{_ITERATION} average changesOn count eventSource eventsOn groupBy max min pageSize
        paginate percentile sum toArray toStream""",
    "SetCursor#": "toString",
    "String#": """at casefold collationKey concat endsWith highlights includes includesRegex indexOf
        indexOfRegex insert lastIndexOf length matchIndexes matches padEnd padStart parseDouble
        parseInt parseLong parseNumber replace replaceAll replaceAllRegex replaceRegex slice split
        splitAt splitRegex startsWith toLowerCase toString toUpperCase trim trimEnd trimStart""",
    "Time": "() epoch fromString now",
    "Time#": f"{_CALENDAR} hour minute second startOf toDate toMicros toMillis toSeconds",
    "Token": f"{_LOOKUP} () byDocument byId",
    "TransactionTime": "()",
    "TransactionTime#": "toString",
    "UUID": "random",
    "UUID#": "toString",
}


class OverBudget(Exception):
    """The query ran out of "steps", "stack", "keys", "memory", "log" or "time".

    It has no effects. In a worker, only "steps", "memory" and "log" can run out.
    """

    def __init__(self, resource: str = "steps") -> None:
        super().__init__(f"query exceeded its {resource} budget")
        self.resource = resource


def _never_late() -> bool:
    return False


class Budget(msgspec.Struct, eq=False, gc=False):
    """The limits of one evaluation. `spent` is set when it ends, whether or not it succeeded.

    `check_time` is set only on the event loop. It may pause the evaluation or raise `OverBudget`.
    In a worker, `is_late` returns true when a feed page, a build step or a bulk batch should end.
    A `sample` is filled in at the same time as `spent`. `memory_bytes` returns the memory of the
    process. Only a budget that has this function has a reserve, of which it has used `refilled`.
    """

    steps_max: int = STEPS_ON_LOOP
    deep: bool = False
    spent: int = 0
    check_time: Callable[[], None] | None = None
    is_late: Callable[[], bool] = _never_late
    sample: PlanSample | None = None
    memory_bytes: Callable[[], int] | None = None
    refilled: int = 0
    reserve_steps: int = RESERVE_STEPS
    has_plan: bool = False  # The query has read a set of documents.
    has_read_ahead: bool = False  # The query may have spent steps on rows that it did not need.
    exact_stats: bool = True  # `Runtime.exact_stats` at the end of the evaluation.
    first_memory_bytes: int = 0  # at the first refill
    login: LoginBudget | None = None  # a further limit, if the request is a login

    def refill(self, steps_left: int, data_steps: int) -> int:
        """Return `steps_left` with steps from the reserve. Raises `OverBudget`.

        `data_steps` is the part of all steps so far that was charged for whole values.
        """
        assert self.memory_bytes is not None
        steps = min(self.steps_max - steps_left, self.reserve_steps - self.refilled)
        if not steps:
            return steps_left
        memory_bytes = self.memory_bytes()
        if not self.refilled:
            self.first_memory_bytes = memory_bytes
        has_grown = memory_bytes - self.first_memory_bytes > GROWTH_BYTES_MAX
        if has_grown or steps_left < -OVERDRAFT_STEPS or data_steps > DATA_STEPS_MAX:
            raise OverBudget("memory")
        self.refilled += steps
        return steps_left + steps

    def check_text(self, pieces: int, size_bytes: int) -> None:
        """Raise `OverBudget` if a text that is built after the evaluation has become too long."""
        if self.check_time is not None:
            self.check_time()
        steps = self.steps_max + min(self.refilled, DATA_STEPS_MAX)
        bytes_max = min(steps * STEP_BYTES, VALUE_BYTES_MAX)
        if pieces * ELEMENT_BYTES + size_bytes > bytes_max:
            raise OverBudget("memory")
