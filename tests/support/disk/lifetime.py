"""A workload that exercises every storage operation, for crash and fault-injection tests."""

from support.disk.member import StoredMember


def prepare_leader(storage: StoredMember) -> StoredMember:
    """Give `storage` a state that is ahead of the log of `run_workload`, and return it."""
    storage.open()
    for _ in range(30):
        storage.append(3)
    storage.commit_and_apply()
    return storage


def run_workload(storage: StoredMember, leader: StoredMember) -> None:
    """Run every storage operation twice, with a clean restart in between.

    Then install a snapshot from `leader` and restart again. The storage is left open.
    """
    storage.open()
    storage.vote()
    for round_ in range(2):
        storage.append(2)
        storage.append(3, large=700)
        storage.replace_tail()
        storage.opened.wal.preallocate_segment()
        storage.commit_and_apply()
        storage.compact_log()
        storage.vote()
        storage.append(1, large=9000)
        storage.append(4)
        storage.commit_and_apply()
        storage.checkpoint()
        storage.compact_log()
        storage.append(3)
        if round_ == 0:
            storage.stop()
            storage.open()
    storage.install_from(leader)
    storage.append(2)
    storage.commit_and_apply()
    storage.compact_log()
    storage.stop()
    storage.open()
    storage.append(1)
