"""The recognition of logins, which are admitted and scheduled apart from other queries.

All visitors of an application share one public key, so only its text sets a login apart from an
attack. With a user-defined role, a login is therefore a plain call of a function that handles
passwords. It contains no code of the caller, and costs only what that function costs. A key with a
built-in role is trusted, so it is enough that its query mentions such a call.

Note: this runs before a request is admitted, so it matches patterns instead of compiling. The
result never affects what a query may do.
"""

import re
from collections.abc import Iterable

from faunadb.cache import memoized, text_bytes
from faunadb.errors import InvalidRequest, QueryError
from faunadb.fql.wire.request_body import decode_request
from faunadb.fql.wire.tagged import Format
from faunadb.model.schema import FunctionDefinition, Schema

LOGIN_BYTES_MAX = 2048  # of the request's body
_FUNCTIONS_MAX, _FUNCTION_CHARS_MAX = 16, 8192  # how much stored code is searched
_PASSWORDS = re.compile(r"\.(?:login|verify)\(|Credentials?\.create\(")
_CALLED = re.compile(r"(?<![\w.])(\w++)\(")
# No group is possessive, because Python 3.11.2 matches those incorrectly.
_COMMENT_OR_VALUE = re.compile(
    r"""(//[^\r\n]*+) | \0\d++\0 | \b\d++\.\d++
    | (["']) (?: \\[^\n\0] | (?!\2|\#\{) [^\\\n\0] )* (?:\2|(?P<unfinished>))""",
    re.VERBOSE,
)
# Each value has been replaced by 0. Generated clients bind the arguments with `let`.
_PLAIN_CALL = re.compile(
    r"""(?P<bindings> (?: [\s;({]*+ let\ [\w :<>|?,{}\[\]]++ =\ *+ 0 [;\n] )* )
    [\s({]*+ (?P<name>\w++) \( [\w\s,:{}\[\]-]*+ \)
    [\w.!?]*+ \s*+ (?: \{ [\w\s,]*+ \} )? [\s;)}]*+""",
    re.VERBOSE,
)


def mentions_login(text: str, schema: Schema) -> bool:
    """Return whether a query's text has a call that handles passwords."""
    return bool(_PASSWORDS.search(text)) or handles_passwords(_CALLED.findall(text), schema)


def plain_call(body: bytes, form: str) -> str:
    """Return the name of the function if a query only calls it with data, and otherwise ""."""
    try:
        request = decode_request(body, Format(form))
    except (InvalidRequest, QueryError):
        return ""
    call = _PLAIN_CALL.fullmatch(_COMMENT_OR_VALUE.sub(_mask, request.text))
    if call is None:
        return ""
    is_variable = call["name"] in (*request.arguments, *re.findall(r"\w+", call["bindings"]))
    return "" if is_variable else call["name"]


def handles_passwords(names: Iterable[str], schema: Schema) -> bool:
    """Return whether one of the named functions, or one that they call, hashes a password."""
    pending, seen = list(names), set[int]()
    for name in pending:
        function = schema.names.get(name)
        if isinstance(function, FunctionDefinition) and function.id not in seen:
            has_password, called = _summary(schema.scope, function.body[:_FUNCTION_CHARS_MAX])
            seen.add(function.id)
            if has_password or len(seen) >= _FUNCTIONS_MAX:
                return has_password
            pending += called
    return False


def _mask(found: re.Match[str]) -> str:
    if found[1]:
        return ""
    return "0" if found["unfinished"] is None else "#"


@memoized(lambda _, code: text_bytes(code) + 64 * _FUNCTIONS_MAX)
def _summary(_database: int, code: str) -> tuple[bool, list[str]]:
    called = list(dict.fromkeys(_CALLED.findall(code)))
    return bool(_PASSWORDS.search(code)), called[:_FUNCTIONS_MAX]
