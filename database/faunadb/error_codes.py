"""The error codes of the client API, with the cause and the remedy of each.

`make references` generates `docs/reference/errors.md` from this table. `tests/lint/test_errors.py`
fails if the server can return a code or a status that is missing here, or never returns a code.
"""

from typing import NamedTuple


class ErrorCode(NamedTuple):
    """The documentation of one code.

    `guide` is a page or section of the manual, relative to `docs/`. `statuses` are the HTTP
    statuses. There are none for a code that appears only in an event of a feed or a stream.
    """

    cause: str
    remedy: str
    guide: str = ""
    statuses: tuple[int, ...] = (400,)


_LIMITS = "reference/limits.md"
_RETRIES = "explanation/consistency.md#errors-and-retries"
_NULL = "reference/fql.md#null-and-missing-values"
_FUNCTIONS = "reference/fql-functions.md"
_COMPUTED_FIELDS = "reference/fsl.md#computed-fields"
_EVENTS = "how-to/live-queries.md#resume-from-a-cursor"

ERROR_CODES = {
    "abort": ErrorCode(
        "The query or one of its functions called `abort`.",
        "Handle the value in `error.abort`.",
        "reference/fql.md#errors-and-abort",
    ),
    "bulk_run_ended": ErrorCode(
        "Another command has finished or restarted the same bulk change.",
        "Run only one command for each change.",
        "how-to/queries.md#resume-an-interrupted-run",
    ),
    "constraint_building": ErrorCode(
        "A batch of an import was not written, because a unique constraint is being built.",
        "Send it again when the build has finished. `faunadb import` does so for five minutes.",
        "how-to/import.md#resolve-duplicates",
    ),
    "constraint_failure": ErrorCode(
        "A write violated a field's type, a unique constraint or a check constraint.",
        "Correct the fields that `error.constraint_failures` names.",
        "reference/fsl.md#constraints",
    ),
    "contended_transaction": ErrorCode(
        "Other writes kept changing what the query read, or it waited too long for one of them.",
        "Retry as a new request. If that happens often, read less in each writing query.",
        "explanation/consistency.md#long-transactions",
        statuses=(409,),
    ),
    "disabled_feature": ErrorCode(
        "The request uses a feature of Fauna that is not supported. GraphQL gets status 200.",
        "Replace the feature that the message names.",
        "reference/compatibility.md",
    ),
    "divide_by_zero": ErrorCode(
        "The query divided an integer by zero.",
        "Test the divisor first.",
    ),
    "document_id_exists": ErrorCode(
        "`create` was given the ID of an existing document.",
        "Omit `id`, or update the existing document.",
    ),
    "document_not_found": ErrorCode(
        "The query required a document that is missing, or that the caller may not read.",
        "Test it with `exists()`, or read it with `?.`.",
        _NULL,
    ),
    "failed": ErrorCode(
        "The v4 query `Now()` failed, with which an old Fauna CLI checks its secret.",
        "Read the error's `description`. The status is that of the underlying error.",
    ),
    "file_changed": ErrorCode(
        "A file whose rows have no IDs has changed since a part of it was imported.",
        "Put only the new or corrected rows into a file with another name.",
        "how-to/import.md#resume-an-import",
    ),
    "forbidden": ErrorCode(
        "The endpoint needs an `admin` or `server` key, or the origin or host is not allowed.",
        "Use such a key, or change the setting that the message names.",
        "how-to/networking.md#web-pages",
        statuses=(403,),
    ),
    "index_out_of_bounds": ErrorCode(
        "The query read a position outside an array or a string.",
        "Compare the position with `length` first.",
    ),
    "internal_error": ErrorCode(
        "The member has met a bug.",
        "Check whether a write was applied before you retry. Report the error in the member's log.",
        "runbooks/FaunaMemberInternalErrors.md",
        statuses=(500,),
    ),
    "invalid expression": ErrorCode(
        "The request is an FQL v4 query.",
        "Use a v10 driver, and rewrite the query.",
        "how-to/import.md#migrate-from-fauna",
    ),
    "invalid_argument": ErrorCode(
        "A function or an operator received a value that it does not accept.",
        "Correct the argument that the message names.",
        _FUNCTIONS,
    ),
    "invalid_bounds": ErrorCode(
        "A page size or a limit is out of range.",
        "Use a number in the range that the message gives.",
    ),
    "invalid_cursor": ErrorCode(
        "The cursor was altered, has expired, predates a restore or a change of its index or "
        "fields, belongs to a caller with fewer roles, or is another user's cursor from a "
        "function with a role.",
        "Run the original query again.",
        "how-to/queries.md#rules-for-cursors",
    ),
    "invalid_date": ErrorCode(
        "A date cannot be parsed or is out of range.",
        "Write it as `2024-03-09`.",
    ),
    "invalid_document_id": ErrorCode(
        "`Collection.create` was given an ID outside the range for collections.",
        "Omit `id`.",
    ),
    "invalid_effect": ErrorCode(
        "Code wrote or read where it may not, as in a predicate, computed field or live query.",
        "Move the call that the message names into an ordinary query.",
    ),
    "invalid_function_invocation": ErrorCode(
        "The function or method does not exist, or got the wrong number of arguments.",
        "Correct the call that `summary` shows.",
        _FUNCTIONS,
    ),
    "invalid_id": ErrorCode(
        "`ID()` was given a value that is not a valid ID.",
        "Pass a 64-bit integer. Store any other identifier in a unique field.",
        "how-to/queries.md#identify-documents-by-strings",
    ),
    "invalid_index_invocation": ErrorCode(
        "The index or unique constraint is being built, has failed, or must be rebuilt.",
        "Wait for the build, or follow the message. To avoid the wait, stage your changes.",
        "how-to/schema.md#stage-a-schema-change",
    ),
    "invalid_null_access": ErrorCode(
        "The query read a field of null.",
        "Use `?.`, or test for null first.",
        _NULL,
    ),
    "invalid_query": ErrorCode(
        "The query has a syntax error or a type error. No part of it ran.",
        "Correct the position that `summary` shows.",
        "reference/type-checking.md",
    ),
    "invalid_receiver": ErrorCode(
        "`eventSource` or `eventsOn` was called on an unsupported set, such as a sorted one.",
        "Use a supported set, or a live query.",
        "how-to/live-queries.md#supported-sets",
    ),
    "invalid_regex": ErrorCode(
        "A regular expression is malformed or unsupported.",
        "Correct the part that the message names.",
    ),
    "invalid_request": ErrorCode(
        "A header, the body or an event source is invalid, a write exceeds a limit, or `at` reads "
        "before the retained history. Status 421 means that the path needs a new connection.",
        "Follow the message. Split a transaction that is too large into batches.",
        _LIMITS,
        statuses=(400, 421),
    ),
    "invalid_schema": ErrorCode(
        "A definition is invalid, or a change to existing fields lacks its migration.",
        "Correct the definitions that the message lists.",
        "how-to/schema.md#migrate-existing-documents",
    ),
    "invalid_secret": ErrorCode(
        "`login` was given a wrong password.",
        "Ask the user again, or reset the password.",
        "how-to/logins.md#change-or-reset-a-password",
    ),
    "invalid_stream_start_time": ErrorCode(
        "The cursor or `start_ts` is older than the retained history.",
        "Read the set again with a new event source. Raise `history_days` for longer pauses.",
        _EVENTS,
        statuses=(),
    ),
    "invalid_time": ErrorCode(
        "A time cannot be parsed or is out of range.",
        "Write it with its offset, as in `2024-03-09T15:00:00Z`.",
    ),
    "invalid_type": ErrorCode(
        "The query tried to store a value that cannot be stored, such as a set or a function.",
        "Convert a set with `toArray()`, and pass a function as a string.",
    ),
    "invalid_unit": ErrorCode(
        "The unit of a time or a date is unknown.",
        "Use a unit from `nanoseconds` to `days`. A date accepts only `days`.",
    ),
    "invalid_write": ErrorCode(
        "The query wrote inside `at`, or changed both a collection and one of its documents.",
        "Move the write out of `at`, or send two queries.",
    ),
    "lease_expired": ErrorCode(
        "The cluster refuses writes, because it cannot prove that it is still the primary.",
        "Restore the members' access to the fencing record.",
        "runbooks/FaunaLeaseExpired.md",
        statuses=(429,),
    ),
    "limit_exceeded": ErrorCode(
        "The cluster is overloaded, has no leader or has full disks, or the caller has used up its "
        "rate or its share. The message says which.",
        "Retry with backoff, and not before `Retry-After`. If it persists, find the cause.",
        "how-to/troubleshoot.md#common-problems",
        statuses=(429,),
    ),
    "method_not_allowed": ErrorCode(
        "The path does not accept this HTTP method.",
        "Use the endpoint's method, such as `POST` for `/query/1`.",
        "reference/compatibility.md#endpoints",
        statuses=(405,),
    ),
    "not_found": ErrorCode(
        "The path is unknown, or the member does not have the session of a live query.",
        "Correct the URL, or subscribe again.",
        "reference/compatibility.md#endpoints",
        statuses=(404,),
    ),
    "null_value": ErrorCode(
        "The query applied `!` to null.",
        "Test for null first, or give a default with `??`.",
        _NULL,
    ),
    "outdated_page": ErrorCode(
        "The query wrote a document that has changed since a page copied values from it. In a "
        "function with a role, any change of what the query reads counts.",
        "Start again from the first page. To avoid the error, paginate the documents themselves. "
        "In such a function, continue from the last ID.",
        "how-to/queries.md#write-the-documents-of-a-page",
    ),
    "permission_denied": ErrorCode(
        "The caller's roles do not allow the operation.",
        "Grant the privilege that `summary` names, or call a function that has a role. If such a "
        "function was passed a hidden document, declare the parameter's type.",
        "how-to/access-control.md#define-a-role",
    ),
    "permission_loss": ErrorCode(
        "The secret of an open stream is no longer valid, or has lost the `read` privilege.",
        "Get a new secret, and resume from the last cursor.",
        _EVENTS,
        statuses=(),
    ),
    "query_cancelled": ErrorCode(
        "An administrator cancelled the query.",
        "Do not retry. After status 503, check whether the write was applied.",
        "how-to/monitor.md#cancel-a-query",
        statuses=(400, 503),
    ),
    "read_only_database": ErrorCode(
        "The database or one of its ancestors has a `mode` that forbids writes.",
        "Ask an administrator of the parent database to remove the mode.",
        "how-to/databases.md#make-a-database-read-only-or-disable-it",
    ),
    "read_only_standby": ErrorCode(
        "The cluster is a standby, which accepts no writes.",
        "Send the write to the primary, or promote the standby.",
        "how-to/disaster-recovery.md",
    ),
    "request_size_exceeded": ErrorCode(
        "The body of the request is too large.",
        "Send the data in smaller batches.",
        _LIMITS,
        statuses=(413,),
    ),
    "response_not_stored": ErrorCode(
        "An earlier attempt of the write was applied, but its response was not kept.",
        "Do not send it again. Read the data to see the result.",
        _RETRIES,
        statuses=(503,),
    ),
    "snapshot_gone": ErrorCode(
        "An export outlasted the history, or its database was restored or created again.",
        "Export again, if necessary with a higher `history_days`.",
        "how-to/import.md#if-the-export-fails",
    ),
    "stack_overflow": ErrorCode(
        "Calls, expressions or values are nested too deeply.",
        "Look for a recursion without an end, or replace the recursion with `fold`.",
        _LIMITS,
    ),
    "storage_quota_exceeded": ErrorCode(
        "The write would take the database over its storage quota.",
        "Delete data, or raise the quota.",
        "how-to/databases.md#recover-from-a-full-quota",
    ),
    "stream_overflow": ErrorCode(
        "The client stopped reading, or fell behind the retained history.",
        "Catch up with a feed. If the history is gone, read the set again with a new event source.",
        _EVENTS,
        statuses=(),
    ),
    "stream_replay_volume_exceeded": ErrorCode(
        "The stream would have to replay more than 128 past events.",
        "Catch up with a feed, and open the stream at its last cursor.",
        _EVENTS,
        statuses=(),
    ),
    "time_out": ErrorCode(
        "With status 440, the query ran out of time. With 503, the outcome of a write is unknown, "
        "or the member cannot serve or cannot reach the issuer of a JWT.",
        "After 440, add an index, do less in the query or raise the timeout. After 503, retry with "
        "the same request ID, or check whether the write was applied.",
        _RETRIES,
        statuses=(440, 503),
    ),
    "too_many_wrong_passwords": ErrorCode(
        "The account is locked. Status 503 means that an earlier attempt may have been applied.",
        "Do not retry. Show the user the time in `Retry-After`, or set a new password.",
        "how-to/logins.md#limit-wrong-passwords",
        statuses=(429, 503),
    ),
    "type_mismatch": ErrorCode(
        "A value has the wrong type for its place, such as a condition that is not a boolean.",
        "Correct the value that `summary` shows. Declared field types reveal this earlier.",
        "reference/type-checking.md",
    ),
    "unauthorized": ErrorCode(
        "The secret is missing, wrong, expired or revoked, or its database is disabled.",
        "Check the secret, or log in again.",
        "how-to/access-control.md#if-a-secret-is-rejected",
        statuses=(401,),
    ),
    "unbound_variable": ErrorCode(
        "The query uses a name that is not a variable, an argument, a collection or a function.",
        "Correct the name. Check that the secret belongs to the database that has your schema.",
    ),
    "value_too_large": ErrorCode(
        "A value, a result or the schema exceeds a limit.",
        "Read large sets in pages, and return only the fields that you need.",
        _LIMITS,
    ),
}
