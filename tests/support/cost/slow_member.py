"""`faunadb` with a planted slowdown. The first argument is the number of bytecodes per query."""

import sys
from typing import Any
from unittest.mock import patch

from faunadb.cli.main import main
from faunadb.node.driver import MemberDriver

_BYTECODES_PER_ITERATION = 3

if __name__ == "__main__":
    iterations, submit = int(sys.argv.pop(1)) // _BYTECODES_PER_ITERATION, MemberDriver.submit

    def submit_slowly(*arguments: Any) -> Any:
        for _ in range(iterations):
            pass
        return submit(*arguments)

    with patch.object(MemberDriver, "submit", submit_slowly):
        main()
