"""The `faunadb` command with history that expires after seconds, to test garbage collection."""

from faunadb.cli.main import main
from faunadb.store import horizon
from faunadb.store.history import mvcc_gc

HISTORY_US = 1_000_000

if __name__ == "__main__":
    for module, name in (
        (horizon, "HISTORY_MIN_US"),
        (mvcc_gc, "HISTORY_MIN_US"),
        (mvcc_gc, "QUERY_US_MAX"),
        (mvcc_gc, "SWEEP_PAUSE_US"),
    ):
        assert hasattr(module, name), f"{module.__name__} no longer has {name}"
        setattr(module, name, HISTORY_US // 2)
    main()
