"""Mutations of the hashing of passwords, and of the budgets of wrong passwords and of logins."""

from mutation.model import Mutation

TESTS = "tests/unit/faunadb/node/state/test_password_offload.py"
TENANTS = "tests/unit/faunadb/node/tenants"
GUESSES = f"{TENANTS}/test_wrong_passwords.py"
SEARCH = f"{TENANTS}/test_costly_requests.py"
BUDGET = f"{TENANTS}/test_login_budget.py"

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
        name="wrong password is not counted",
        file="fql/stdlib/schema.py",
        old="state.approve(replace(attempt, matched=matched))",
        new="pass",
        test=f"{GUESSES}::test_wrong_password_counts_once_whatever_becomes_of_its_query",
    ),
    Mutation(
        name="password is compared without a budget",
        file="fql/stdlib/schema.py",
        old="state.approve(attempt)",
        new="pass",
        test=f"{GUESSES}::test_every_check_is_refused_without_a_comparison_once_none_is_left",
    ),
    Mutation(
        name="right password is accepted beyond the budget",
        file="node/tenants/wrong_passwords.py",
        old="if attempt.fingerprint in budgets.counted:",
        new="if attempt.matched or attempt.fingerprint in budgets.counted:",
        test=f"{GUESSES}::test_concurrent_guesses_on_all_members_do_not_overdraw_the_budget",
    ),
    Mutation(
        name="all passwords of one request count once",
        file="fql/stdlib/schema.py",
        old="digest_of(account, digest, state.request)",
        new="digest_of(account, state.request)",
        test=f"{GUESSES}::test_request_id_does_not_hide_other_passwords",
    ),
    Mutation(
        name="password check passes without a verdict",
        file="node/routing/password_approvals.py",
        old="TooManyPending(_NO_LEADER, retry_after_s=1)",
        new="None",
        test=f"{GUESSES}::test_check_that_cannot_reach_the_leader_is_refused",
    ),
    Mutation(
        name="full table of accounts counts no further ones",
        file="node/tenants/wrong_passwords.py",
        old="self._shared_full_s[_slot(account)] = full_s",
        new="pass",
        test=f"{GUESSES}::test_guesses_at_other_accounts_neither_evict_a_count_nor_stop_logins",
    ),
    Mutation(
        name="evaluation of a login has no budget",
        file="fql/evaluate.py",
        old="if budget.login is None:",
        new="if True:",
        test=f"{BUDGET}::test_costly_login_continues_as_an_ordinary_query_and_is_applied_once",
    ),
    Mutation(
        name="predicates are compiled before admission",
        file="node/state/callers.py",
        old="root, Budget(0))",
        new="root, Budget(4000))",
        test=f"{SEARCH}::test_work_before_admission_is_bounded[0-document scope]",
    ),
    Mutation(
        name="import creates credentials in a database that is in use",
        file="fql/importing/batches.py",
        old="        is_login = self._is_credential\n",
        new="        is_login = False\n",
        test="tests/unit/faunadb/cli/importer/test_logins.py"
        "::test_no_sequence_of_imports_revives_a_revoked_login",
    ),
    Mutation(
        name="import takes a database without traces of its users for a new one",
        file="fql/importing/access.py",
        old="    return request.audience == audience(view) and ",
        new="    return False and ",
        test="tests/unit/faunadb/cli/importer/test_logins.py"
        "::test_database_without_any_trace_of_its_users_knows_its_own_export",
    ),
    Mutation(
        name="secret that expires with its transaction is accepted",
        file="fql/auth/database_scope.py",
        old='    if document.ttl is None and document.data.get("ttl") is not None:',
        new="    if False:",
        test="tests/unit/faunadb/fql/test_withdrawn_actions.py"
        "::test_secret_that_was_stored_with_the_transaction_time_has_expired",
    ),
)
