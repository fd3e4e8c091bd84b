"""Mutations of the requests to an object store in `faunadb/backup/stores`."""

from mutation.model import Mutation

TESTS = "tests/integration/backup/test_faulty_store.py"

MUTATIONS = (
    Mutation(
        name="store: upload has no checksum",
        file="backup/stores/object_store.py",
        old='if url.kind == "s3" and kind.has_checksum:',
        new="if False:",
        test=f"{TESTS}::test_upload_that_was_altered_on_its_way_keeps_its_checksum",
    ),
    Mutation(
        name="store: repeated creation conflicts with its own first attempt",
        file="backup/stores/object_store.py",
        old="return bytes(self.get(key, len(data))) == data",
        new="return False",
        test=f"{TESTS}::test_each_spoiled_request_is_repeated_logged_and_counted"
        "[Fault.RESET_RESPONSE-s3]",
    ),
    Mutation(
        name="store: stalled request is repeated on an idle connection",
        file="backup/stores/retries.py",
        old="                    reconnect()\n",
        new="",
        test=f"{TESTS}::test_stalled_request_is_not_repeated_on_an_idle_connection",
    ),
    Mutation(
        name="store: one short read counts as damage",
        file="backup/stores/checked_reads.py",
        old="except (Refused, UnsupportedFormat):",
        new="except Corrupt:",
        test=f"{TESTS}::test_backup_archive_and_verification_survive_each_spoiled_request"
        "[Fault.SHORTEN-False]",
    ),
)
