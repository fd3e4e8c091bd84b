"""The `faunadb` command with a planted bug: it acknowledges some updates without storing them."""

from itertools import count
from typing import Any

from faunadb.cli.main import main
from faunadb.fql.documents import writes

LOST_ONE_IN = 3

if __name__ == "__main__":
    update, calls = writes.update, count()

    def lossy_update(rt: Any, doc: Any, data: dict[str, Any], *, raw: bool = False) -> Any:
        # No other document repeats a score, so only the clients can know that one was lost.
        is_lost = "score" in data and next(calls) % LOST_ONE_IN == 0
        return update(rt, doc, {} if is_lost else data, raw=raw)

    writes.update = lossy_update
    main()
