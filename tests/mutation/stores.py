"""Mutations of the requests to an object store in `faunadb/backup/stores`."""

from mutation.model import Mutation

TESTS = "tests/unit/faunadb/backup/test_spoiled_requests.py"

MUTATIONS = (
    Mutation(
        name="store: upload has no checksum",
        file="backup/stores/sessions.py",
        old='if url.kind == "s3" and kind.has_checksum:',
        new="if False:",
        test=f"{TESTS}::test_upload_has_the_checksum_of_its_body",
    ),
    Mutation(
        name="store: repeated creation conflicts with its own first attempt",
        file="backup/stores/cloud_store.py",
        old="return bytes(self.get(key, len(data))) == data",
        new="return False",
        test=f"{TESTS}::test_creation_succeeds_if_its_first_response_is_lost",
    ),
    Mutation(
        name="store: stalled request is repeated on an idle connection",
        file="backup/stores/retries.py",
        old="                    reconnect()\n",
        new="",
        test=f"{TESTS}::test_connections_are_discarded_after_a_stall[TimeoutError-1]",
    ),
    Mutation(
        name="store: one short read counts as damage",
        file="backup/stores/checked_reads.py",
        old="except Refused, UnsupportedFormat:",
        new="except Corrupt:",
        test=f"{TESTS}::test_one_short_read_is_no_damage",
    ),
    Mutation(
        name="store: unordered listing continues after its last key",
        file="backup/stores/cloud_store.py",
        old="self._last_key if self._is_ascending else self._after",
        new="self._last_key",
        test="tests/unit/faunadb/backup/test_object_store.py"
        "::test_unordered_listing_is_complete_after_a_failed_page",
    ),
)
