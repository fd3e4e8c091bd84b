"""Entry point for `python -m faunadb`, with which a member also starts its workers."""

import sys

lazy from faunadb.cli.main import main
lazy from faunadb.cli.serve import worker

if sys.argv[1:2] == ["worker"]:  # The other commands would take memory from its queries.
    worker(sys.argv[2:], prog_name="faunadb worker")
else:
    main()
