"""Mutations of the hashing of passwords on the member that received a login."""

from mutation.model import Mutation

TESTS = "tests/unit/faunadb/node/state/test_password_offload.py"

MUTATIONS = (
    Mutation(
        name="supplied hash is used for other inputs",
        file="fql/auth/password_state.py",
        old="self.supplied is None or self.supplied.digest != digest",
        new="self.supplied is None",
        test=f"{TESTS}::test_stale_hash_never_decides_a_login",
    ),
    Mutation(
        name="supplied hash is stored for another password",
        file="fql/auth/password_state.py",
        old=" or not self.supplied_match(digest_of(supplied.new_hash, password))",
        new="",
        test=f"{TESTS}::test_new_hash_is_not_stored_for_another_password",
    ),
    Mutation(
        name="salt of a supplied hash is used twice",
        file="fql/auth/password_state.py",
        old='self.supplied = msgspec.structs.replace(supplied, new_hash="")',
        new="pass",
        test=f"{TESTS}::test_each_new_hash_has_its_own_salt",
    ),
    Mutation(
        name="follower continues after a right password",
        file="fql/stdlib/schema.py",
        old="state.end_speculation(HashResult(digest, matched))",
        new="matched or state.end_speculation(HashResult(digest, matched))",
        test=f"{TESTS}::test_work_of_a_follower_does_not_depend_on_the_outcome",
    ),
    Mutation(
        name="wrong passwords of followers are not counted",
        file="node/leader/guess_limit.py",
        old="elif not write.hashed.matched:",
        new="elif False:",
        test=f"{TESTS}::test_more_members_do_not_answer_more_guesses",
    ),
    Mutation(
        name="wrong passwords of the leader are not counted",
        file="node/leader/guess_limit.py",
        old="in response.password_checks:",
        new="in ():",
        test=f"{TESTS}::test_right_password_does_not_overtake_guesses",
    ),
    Mutation(
        name="right password overtakes the guesses",
        file="node/leader/guess_limit.py",
        old="if level_s >= BURST_S or",
        new="if (level_s >= BURST_S and not write.hashed.matched) or",
        test=f"{TESTS}::test_right_password_does_not_overtake_guesses",
    ),
)
