"""The HTTP server of the admin API, protected by mutual TLS (see `docs/internals/admin-api.md`).

`/livez`, `/readyz` and `/metrics` need no client certificate, because the kubelet and Prometheus
have none. Every other path requires a certificate of this cluster.

Note: the TLS handshake requests a client certificate but does not require one. `_authorize`
enforces the requirement on every other path, including unknown ones.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from time import monotonic
from typing import Any

import msgspec
from aiohttp import web

from faunadb.api.ports import Administration, Audit, SnapshotStream, no_audit
from faunadb.disk.stream.blocks import Position, decode
from faunadb.errors import Malformed
from faunadb.failures import FAILURES, Boundary
from faunadb.model.audit import Actor
from faunadb.net.addresses import decode_addresses
from faunadb.net.http_listener import Certificate, HttpLimits, HttpListener
from faunadb.net.listener import INTERNAL_CONNECTIONS_MAX, ServerTls
from faunadb.net.tls import certificate_cluster_ids, certificate_roles, split_name
from faunadb.node.admin.models import (
    AdminError,
    ConfirmClockRequest,
    FencingRequest,
    InitRequest,
    MembershipRequest,
    OpenRequest,
    PrepareRequest,
    PromoteRequest,
    ReplayRequest,
    RoleReport,
    RoleRequest,
    RootSecretSet,
    SettleRequest,
    TransferLeaderRequest,
)
from faunadb.raft.entries import ENTRY_BYTES_MAX
from faunadb.text import shortened

TEXT_CHARACTERS_MAX = 1024  # of each string in a JSON response
BODY_BYTES_MAX = 64 * 1024
REPLAY_BYTES_MAX = ENTRY_BYTES_MAX + BODY_BYTES_MAX  # of POST /cluster/replay and /cluster/load
BODY_S = 30.0  # time to receive a request body
AUDIT_REPEAT_S = 600.0
_REPEATED = frozenset({"cluster.init", "cluster.open", "member.drain", "log.download"})
_ANONYMOUS = frozenset({"/livez", "/readyz", "/metrics"})
_ALLOWED = {  # by certificate role
    "backup": frozenset(
        {"GET /cluster", "GET /snapshot", "POST /snapshot/mismatch", "GET /log", "GET /read-point"}
    ),
    "replay": frozenset({"GET /cluster", "POST /cluster/replay"}),
    "load": frozenset({"GET /cluster", "POST /cluster/load"}),
}
_STATUS: dict[str, int] = {
    "invalid_request": 400,
    "certificate_required": 403,
    "role_forbidden": 403,
    "not_found": 404,
    "method_not_allowed": 405,
    "not_leader": 409,
    "configuration_changed": 409,
    "change_refused": 409,
    "already_initialized": 409,
    "voters_missing": 409,
    "promotion_pending": 409,
    "promotion_refused": 409,
    "role_changed": 409,
    "request_expired": 409,
    "fencing_pending": 409,
    "fencing_refused": 409,
    "replay_refused": 409,
    "log_gone": 410,
    "request_size_exceeded": 413,
    "waiting": 503,
    "unavailable": 503,
    "outcome_unknown": 503,
}
_Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class AdminServer:
    """Serves `administration` to clients with a certificate of `cluster_id` (32 hex digits)."""

    def __init__(
        self,
        administration: Administration,
        cluster_id: str,
        connections_max: int = INTERNAL_CONNECTIONS_MAX,
        audit: Audit = no_audit,
    ) -> None:
        self._write_audit = audit
        self._audited_s: dict[str, float] = {}  # when each recent `_REPEATED` entry was written
        self._administration = administration
        self._cluster_id = cluster_id
        self._limits = HttpLimits(connections_max, authenticated_bytes_max=REPLAY_BYTES_MAX)
        self._listener: HttpListener | None = None
        self._scraping = asyncio.Lock()

    async def start(self, host: str, port: int, context: ServerTls) -> int:
        """Start listening and return the bound port. Raises OSError."""
        app = web.Application(middlewares=[self._guard], client_max_size=BODY_BYTES_MAX)
        app.router.add_get("/cluster", self._cluster, allow_head=False)
        app.router.add_post("/cluster/init", self._init)
        app.router.add_post("/cluster/open", self._open)
        app.router.add_post("/cluster/prepare", self._prepare)
        app.router.add_post("/cluster/membership", self._membership)
        app.router.add_post("/cluster/transfer", self._transfer)
        app.router.add_post("/cluster/confirm-clock", self._confirm_clock)
        app.router.add_post("/cluster/drain", self._drain)
        app.router.add_post("/cluster/demote", self._demote)
        app.router.add_post("/cluster/promote", self._promote)
        app.router.add_post("/cluster/role", self._settle_role)
        app.router.add_post("/cluster/fencing", self._fencing)
        app.router.add_post("/cluster/replay", self._replay)
        app.router.add_post("/cluster/load", self._load)
        app.router.add_post("/root-secrets", self._root_secrets)
        app.router.add_get("/compaction", self._compaction, allow_head=False)
        app.router.add_post("/compaction", self._compaction)
        app.router.add_get("/snapshot", self._snapshot, allow_head=False)
        app.router.add_post("/snapshot/mismatch", self._mismatch)
        app.router.add_get("/log", self._log, allow_head=False)
        app.router.add_get("/read-point", self._read_point, allow_head=False)
        app.router.add_get("/metrics", self._metrics, allow_head=False)
        app.router.add_get("/livez", self._livez)
        app.router.add_get("/readyz", self._readyz)
        self._listener = HttpListener(app, self._limits, self._is_of_this_cluster)
        return await self._listener.start(host, port, context)

    async def close(self) -> None:
        listener = self._listener
        self._listener = None
        if listener is not None:
            await listener.close()

    def _is_of_this_cluster(self, certificate: Certificate) -> bool:
        return self._cluster_id in certificate_cluster_ids(certificate)

    # ------------------------------------------------------------ middleware

    @web.middleware
    async def _guard(self, request: web.Request, handler: _Handler) -> web.StreamResponse:
        """Authorize the request, and convert errors to JSON responses."""
        try:
            self._authorize(request)
            return await handler(request)
        except AdminError as refused:
            return _refused_response(refused)
        except web.HTTPRequestEntityTooLarge:
            return _error(
                "request_size_exceeded", f"the request body exceeds {BODY_BYTES_MAX} bytes"
            )
        except web.HTTPMethodNotAllowed:
            return _error("method_not_allowed", "method not allowed")
        except web.HTTPNotFound:
            return _error("not_found", "not found")
        except ConnectionError:
            if request.transport is not None:
                request.transport.close()  # a second response would become a part of the download
            return _error("invalid_request", "the download was interrupted")
        except Exception as error:
            FAILURES.contain(Boundary.REQUEST, error)
            raise  # aiohttp responds with 500, or closes the connection of a download

    def _authorize(self, request: web.Request) -> None:
        if request.path in _ANONYMOUS:
            return
        transport = request.transport
        certificate = transport.get_extra_info("peercert") if transport is not None else None
        if not self._is_of_this_cluster(certificate):
            raise _CertificateRequired
        for role in certificate_roles(certificate):
            if f"{request.method} {request.path}" not in _ALLOWED.get(role, ()):
                raise _RoleForbidden(role)

    def _auditor(self, request: web.Request) -> Callable[..., None]:
        """Return a function that audits an action. Call this before the client can disconnect."""
        actor = msgspec.to_builtins(_actor(request))
        origin: dict[str, object] = {"actor": actor, "source": request.remote}

        def audit(action: str, **fields: object) -> None:
            if action not in _REPEATED or self._is_first_in_interval(f"{action} {origin}"):
                given = {key: value for key, value in fields.items() if value is not None}
                self._write_audit(action, given | origin)

        return audit

    def _is_first_in_interval(self, key: str) -> bool:
        now_s = monotonic()
        recent = {
            key: at_s for key, at_s in self._audited_s.items() if now_s < at_s + AUDIT_REPEAT_S
        }
        self._audited_s = {key: now_s, **recent}
        return key not in recent

    # ------------------------------------------------------------ handlers

    async def _cluster(self, request: web.Request) -> web.Response:
        if (archived := request.query.get("archived")) is not None:
            salt, _, index = archived.partition("-")
            if not index.isdecimal() or len(index) > 18:
                raise AdminError("invalid_request", "the query string must be archived=SALT-INDEX")
            self._administration.record_archived(salt, int(index))
        if (addresses := request.query.get("addresses")) is not None:
            self._suggest_addresses(request, addresses)
        return _json_response(await self._administration.cluster())

    def _suggest_addresses(self, request: web.Request, text: str) -> None:
        for role in certificate_roles(request.get_extra_info("peercert")):
            raise _RoleForbidden(role)
        try:
            self._administration.suggest_addresses(decode_addresses(text))
        except Malformed as error:
            raise AdminError("invalid_request", str(error)) from None

    async def _init(self, request: web.Request) -> web.Response:
        audit = self._auditor(request)
        report = await self._administration.init(await _read_body(request, InitRequest))
        audit("cluster.init")
        return _json_response(report)

    async def _open(self, request: web.Request) -> web.Response:
        audit = self._auditor(request)
        await self._administration.open(await _read_body(request, OpenRequest))
        audit("cluster.open")
        return _json_response({"open": True})

    async def _prepare(self, request: web.Request) -> web.Response:
        audit = self._auditor(request)
        await self._administration.prepare(await _read_body(request, PrepareRequest))
        audit("cluster.prepare")
        return _json_response({})

    async def _membership(self, request: web.Request) -> web.Response:
        audit = self._auditor(request)
        body = await _read_body(request, MembershipRequest)
        _check_membership(body)
        fields = {"member": body.member.id, "name": body.member.name, "outgoing": body.outgoing}
        try:
            configuration = await self._administration.membership(body)
        except AdminError as error:
            if error.code == "outcome_unknown":
                audit("member.outcome_unknown", operation=body.op, **fields)
            raise
        audit(f"member.{body.op}", **fields)
        return _json_response({"configuration": configuration})

    async def _transfer(self, request: web.Request) -> web.Response:
        audit = self._auditor(request)
        body = await _read_body(request, TransferLeaderRequest)
        leader = await self._administration.transfer(body)
        audit("cluster.transfer_leadership", leader=leader.id)
        return _json_response({"leader": leader})

    async def _confirm_clock(self, request: web.Request) -> web.Response:
        audit = self._auditor(request)
        await _read_body(request, ConfirmClockRequest)
        clock = await self._administration.confirm_clock()
        audit("cluster.confirm_clock")
        return _json_response({"clock": clock})

    async def _drain(self, request: web.Request) -> web.Response:
        self._administration.drain()
        self._auditor(request)("member.drain")
        return _json_response({})

    async def _demote(self, request: web.Request) -> web.Response:
        demote = self._administration.standby.demote
        return await self._change_role(request, "cluster.demote", RoleRequest, demote)

    async def _promote(self, request: web.Request) -> web.Response:
        promote = self._administration.standby.promote
        return await self._change_role(request, "cluster.promote", PromoteRequest, promote)

    async def _settle_role(self, request: web.Request) -> web.Response:
        settle = self._administration.standby.settle
        return await self._change_role(request, "cluster.settle_role", SettleRequest, settle)

    async def _fencing(self, request: web.Request) -> web.Response:
        change = self._administration.standby.set_fencing
        return await self._change_role(request, "cluster.fencing", FencingRequest, change)

    async def _change_role[Body](
        self,
        request: web.Request,
        action: str,
        body_type: type[Body],
        change: Callable[[Body, Callable[[], None]], Awaitable[RoleReport]],
    ) -> web.Response:
        audit = self._auditor(request)
        body = await _read_body(request, body_type)
        return _json_response(
            await change(body, lambda: audit(action, **msgspec.to_builtins(body)))
        )

    async def _replay(self, request: web.Request) -> web.Response:
        large = request.clone(client_max_size=REPLAY_BYTES_MAX)
        body = await _read_body(large, ReplayRequest, msgspec.msgpack.decode)
        response = await self._administration.standby.replay(body)
        return web.Response(body=msgspec.msgpack.encode(response))

    async def _load(self, request: web.Request) -> web.Response:
        actor = _actor(request)
        large = request.clone(client_max_size=REPLAY_BYTES_MAX)
        body = await _read_body(large, bytes, lambda raw, **_: raw)  # A worker decodes it.
        response = await self._administration.load(body, actor, request.remote or "")
        return web.Response(body=response, content_type="application/json")

    async def _root_secrets(self, request: web.Request) -> web.Response:
        audit = self._auditor(request)
        body = await _read_body(request, RootSecretSet)
        await self._administration.set_root_secrets(body)
        audit("root_secret.set", generation=body.generation)
        return _json_response({})

    async def _compaction(self, request: web.Request) -> web.Response:
        report = self._administration.compaction(start=request.method == "POST")
        if request.method == "POST":
            self._auditor(request)("state.compact")
        return _json_response(report)

    async def _snapshot(self, request: web.Request) -> web.StreamResponse:
        audit = self._auditor(request)
        after = _parse_position(request)
        stream = await self._administration.snapshot(after, fresh=_parse_fresh(request))
        response = web.StreamResponse(headers=_snapshot_headers(stream))
        try:
            audit("snapshot.download", after_bytes=after.done_bytes)
            await response.prepare(request)
            async with aclosing(stream.chunks) as chunks:
                async for chunk in chunks:
                    await response.write(chunk)
        finally:
            stream.close()
        await response.write_eof()
        return response

    async def _mismatch(self, _: web.Request) -> web.Response:
        self._administration.report_mismatch()
        return web.json_response({})

    async def _log(self, request: web.Request) -> web.StreamResponse:
        audit = self._auditor(request)
        start = _parse_start_index(request)
        stream = await self._administration.log(start)
        audit("log.download", index=start)
        headers = {
            "content-type": "application/octet-stream",
            "x-fauna-incarnation": str(stream.incarnation),
            "x-fauna-incarnation-salt": stream.incarnation_salt,
            "x-fauna-log-last": str(stream.last),
        }
        response = web.StreamResponse(headers=headers)
        async with aclosing(stream.chunks) as chunks:
            await response.prepare(request)
            async for chunk in chunks:
                await response.write(chunk)
        await response.write_eof()
        return response

    async def _read_point(self, _: web.Request) -> web.Response:
        return _json_response(await self._administration.read_point())

    async def _metrics(self, request: web.Request) -> web.Response:
        """Render one scrape at a time, and rest afterwards, because anyone can request one."""
        async with self._scraping:
            began_s = monotonic()
            body = b"" if request.transport is None else self._administration.metrics()
            await asyncio.sleep(2 * (monotonic() - began_s))
        return web.Response(
            body=body,
            headers={"content-type": "text/plain; version=0.0.4; charset=utf-8"},
        )

    async def _livez(self, _: web.Request) -> web.Response:
        return web.Response(text="ok\n")

    async def _readyz(self, _: web.Request) -> web.Response:
        reason = self._administration.ready()
        return web.Response(status=503 if reason else 200, text=f"{reason or 'ready'}\n")


class _CertificateRequired(AdminError):
    """The client presented no certificate of this cluster."""

    def __init__(self) -> None:
        super().__init__("invalid_request", "a client certificate of this cluster is required")


class _RoleForbidden(AdminError):
    """The client certificate is limited to a role that does not permit the request."""

    def __init__(self, role: str) -> None:
        super().__init__("invalid_request", f"certificate role {role} does not permit this request")


def _actor(request: web.Request) -> Actor:
    certificate = request.get_extra_info("peercert") or {}
    subject = dict(pair for part in certificate.get("subject", ()) for pair in part)
    serial = certificate.get("serialNumber", "")
    return Actor("certificate", name=subject.get("commonName", ""), serial=serial)


async def _read_body[Body](
    request: web.Request, kind: type[Body], decode: Callable[..., Body] = msgspec.json.decode
) -> Body:
    """Decode the request body. Raises `AdminError` if it is invalid."""
    try:
        async with asyncio.timeout(BODY_S):
            return decode(await request.read() or b"{}", type=kind)
    except TimeoutError:
        raise AdminError("invalid_request", f"the body did not arrive in {BODY_S:g} s") from None
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise AdminError("invalid_request", f"invalid request body: {error}") from None


def _check_membership(body: MembershipRequest) -> None:
    """Check that a membership change has exactly the fields that its operation needs."""
    needed = {
        "add_learner": (True, False, False),
        "promote": (False, True, False),
        "remove": (False, False, False),
        "swap": (False, True, True),
    }[body.op]
    member = body.member
    given = (member.name is not None, member.nonce is not None, body.outgoing is not None)
    if given != needed:
        raise AdminError("invalid_request", f"missing or unexpected fields for operation {body.op}")
    if member.name is not None and not _is_address(member.name):
        raise AdminError(
            "invalid_request", f"member name {member.name!r} is not a valid host[:port]"
        )
    if member.nonce is not None and (
        len(member.nonce) != 32 or set(member.nonce) - set("0123456789abcdef")
    ):
        raise AdminError("invalid_request", "the nonce must be 32 lower-case hex digits")


def _is_address(name: str) -> bool:
    """Return whether `name` is a well-formed address. Every peer will try to connect to it."""
    host, port = split_name(name)
    try:
        return bool(host.encode("idna")) and port < 2**16
    except UnicodeError:
        return False


def _parse_position(request: web.Request) -> Position:
    """Return the block in the `after` query parameter, or the position before the first block."""
    if "after" not in request.query:
        return Position()
    try:
        return decode(bytes.fromhex(request.query["after"]), Position)
    except ValueError, Malformed:
        message = "after must be the encoded position of a block, in hexadecimal"
        raise AdminError("invalid_request", message) from None


def _parse_start_index(request: web.Request) -> int:
    """Return the log index in the `from` query parameter."""
    value = request.query.get("from", "")
    if not value.isdecimal() or not 1 <= len(value) <= 18 or request.query.keys() - {"from"}:
        raise AdminError("invalid_request", "the query string must be from=INDEX")
    if int(value) < 1:
        raise AdminError("invalid_request", "the index in from=INDEX must be at least 1")
    return int(value)


def _parse_fresh(request: web.Request) -> bool:
    """Return the value of the `fresh` query parameter. Unknown parameters are rejected."""
    value = request.query.get("fresh", "false")
    if value not in {"true", "false"} or request.query.keys() - {"fresh", "after"}:
        raise AdminError(
            "invalid_request", "the only parameters are fresh=true, fresh=false and after=POSITION"
        )
    return value == "true"


def _snapshot_headers(stream: SnapshotStream) -> dict[str, str]:
    return {
        "content-type": "application/octet-stream",
        "x-fauna-snapshot-bytes": str(stream.size_bytes),
        "x-fauna-incarnation": str(stream.incarnation),
        "x-fauna-incarnation-salt": stream.incarnation_salt,
    }


def _encode(body: Any) -> bytes:
    """Encode a response in which no text is longer than `TEXT_CHARACTERS_MAX`."""

    def bounded(value: Any) -> Any:
        if isinstance(value, dict):
            return {key: bounded(item) for key, item in value.items()}
        if isinstance(value, list | tuple):
            return [bounded(item) for item in value]
        return shortened(value, TEXT_CHARACTERS_MAX) if isinstance(value, str) else value

    return msgspec.json.encode(bounded(msgspec.to_builtins(body)))


def _json_response(body: Any) -> web.Response:
    return web.Response(body=_encode(body), content_type="application/json")


def _refused_response(refused: AdminError) -> web.Response:
    code: str = refused.code
    if isinstance(refused, _CertificateRequired):
        code = "certificate_required"
    elif isinstance(refused, _RoleForbidden):
        code = "role_forbidden"
    return _error(code, refused.message, refused)


def _error(code: str, message: str, refused: AdminError | None = None) -> web.Response:
    body: dict[str, Any] = {
        "error": {"code": code, "message": message},
        "leader": refused.leader if refused else None,
        "configuration": refused.configuration if refused else None,
    }
    if refused is not None and refused.first is not None:
        body["first"] = refused.first
    return web.Response(status=_STATUS[code], body=_encode(body), content_type="application/json")
