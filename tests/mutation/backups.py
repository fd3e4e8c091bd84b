"""Mutations of the encryption and authentication of backups in `faunadb/backup`."""

from mutation.model import Mutation

TESTS = "tests/unit/faunadb/cli/test_encrypted_backups.py"

MUTATIONS = (
    Mutation(
        name="plaintext backup is accepted although a key is configured",
        file="backup/encrypted_store.py",
        old="        if keyring is not None:\n",
        new="        if False:\n",
        test=f"{TESTS}::test_forged_backup_is_never_selected",
    ),
    Mutation(
        name="encrypted object is not bound to its name",
        file="backup/encrypted_store.py",
        old='    return _COPY_FOLDER.sub("", key)\n',
        new='    return ""\n',
        test=f"{TESTS}::test_swapped_segments_are_refused",
    ),
    Mutation(
        name="recorded manifest digest is ignored",
        file="backup/verify.py",
        old="    if sha256 and (",
        new="    if False and (",
        test=f"{TESTS}::test_manifest_digest_refuses_a_replaced_backup",
    ),
)
