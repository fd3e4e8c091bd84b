"""The root secrets that a member accepts, and their replacement while it runs.

The root secret file is read every second, and has one of two forms:

    lines   One secret on each line. All of them are accepted.
    JSON    A `RootSecretSet`, as the operator writes it. A secret may have an expiry time.

A JSON set can also arrive through the admin API, because the kubelet takes up to a minute to update
a mounted Secret. The file can therefore be older than the loaded set, and generations order them.

Invariants:
- A lower generation never replaces a higher one, even across a restart. The data directory records
  the highest generation, but no secret. A member that starts with an older file accepts no root
  secret and is not ready, until it receives a current set.
- An unusable file changes nothing.
- A secret that another member has withdrawn is refused (`root_secret_notices.py`). The data
  directory records the digests of a plain file, so that a removal is noticed after a restart too.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from faunadb.api.auth.header import (
    ROOT_KEY_FORMAT,
    Authenticator,
    is_valid_root_secret,
    root_secret_weakness,
)
from faunadb.disk.marker_files import (
    decode_marker,
    encode_marker,
    read_small_file,
    replace_atomically,
)
from faunadb.errors import Malformed
from faunadb.node.admin.models import AdminError, RootSecret, RootSecretSet, RootSecretsReport
from faunadb.ports import Files
from faunadb.raft.entries import MemberId
from faunadb.server.process.log import Logger
from faunadb.server.root_secret_notices import Notice, PeerNotices, secret_digest

GENERATION_FILE = "ROOT_GENERATION"
RELOAD_INTERVAL_S = 1.0
SECRETS_MAX = 8
DIGESTS_MAX = 64
FILE_BYTES_MAX = 64 * 1024
GENERATION_MAX = 2**53
_MAGIC = b"FaunaRSG"


class InvalidRootSecrets(Exception):
    """A set of root secrets is unreadable, malformed or weak. The message contains no secret."""


class _Recorded(msgspec.Struct, frozen=True):
    generation: int
    digests: tuple[bytes, ...] = ()  # of the secrets that plain files have had, newest first


def read_root_secrets(path: Path, *, allow_weak: bool = False) -> RootSecretSet:
    """Read and validate a root secret file. Raises `InvalidRootSecrets`."""
    try:
        with path.open("rb") as file:
            content = file.read(FILE_BYTES_MAX + 1).strip()
    except OSError as error:
        raise InvalidRootSecrets(f"cannot read the file: {error.strerror}") from None
    if len(content) > FILE_BYTES_MAX:
        raise InvalidRootSecrets(f"the file is larger than {FILE_BYTES_MAX} bytes")
    if content.startswith(b"{") and b":" in content:  # a secret never contains a colon
        try:
            found = msgspec.json.decode(content, type=RootSecretSet)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise InvalidRootSecrets(f"the file is not a set of root secrets: {error}") from None
    else:
        lines = [line.strip() for line in content.decode(errors="replace").split("\n")]
        found = RootSecretSet(0, tuple(RootSecret(line) for line in lines if line))
    _validate(found, allow_weak=allow_weak)
    return found


def _validate(found: RootSecretSet, *, allow_weak: bool = False) -> None:
    if not 1 <= len(found.secrets) <= SECRETS_MAX:
        raise InvalidRootSecrets(
            f"expected between 1 and {SECRETS_MAX} root secrets, found {len(found.secrets)}"
        )
    if not 0 <= found.generation <= GENERATION_MAX:
        raise InvalidRootSecrets(f"the generation must be between 0 and {GENERATION_MAX}")
    for each in found.secrets:
        if not is_valid_root_secret(each.secret):
            raise InvalidRootSecrets(ROOT_KEY_FORMAT)
        if not allow_weak and (weakness := root_secret_weakness(each.secret)):
            raise InvalidRootSecrets(weakness)


class RootSecrets:
    """Keeps `authenticator` supplied with the valid root secrets. The owner must run `run`.

    The constructor raises `InvalidRootSecrets`. `file_error` says why the last reload failed, or is
    "" if it succeeded.
    """

    def __init__(
        self,
        path: Path,
        files: Files,
        authenticator: Authenticator,
        logger: Logger,
        now: Callable[[], float] = time.time,
        *,
        cluster_id: bytes,
        allow_weak: bool = False,
    ) -> None:
        self._path = path
        self._files = files
        self._authenticator = authenticator
        self._allow_weak = allow_weak
        self._logger = logger
        self._now = now
        self._digest = partial(secret_digest, cluster_id)
        self._recorded = _read_record(files)
        self._required = self._recorded.generation
        self._digests = self._recorded.digests
        self._peers = PeerNotices()
        self._notice = Notice()
        self._announce: Callable[[bytes], None] = lambda _: None
        self._withdrawn: tuple[str, ...] = ()
        self._may_record = False
        self._recording = asyncio.Lock()
        self._loaded = read_root_secrets(path, allow_weak=allow_weak)
        self._in_file = self._loaded
        self._accepted: tuple[str, ...] = ()
        self.file_error = ""
        self._load(self._in_file)
        if self.is_outdated:
            logger.event(
                "root_secret_outdated",
                level="warning",
                generation=self.generation,
                required=self._required,
                message="the root secret file is older than the one used before the restart; no "
                "root secret is accepted until the file is updated",
            )

    @property
    def generation(self) -> int:
        """The generation of the loaded set, or 0 if it has none."""
        return self._loaded.generation

    @property
    def accepted_count(self) -> int:
        """The number of root secrets that are valid now."""
        return len(self._accepted)

    @property
    def is_outdated(self) -> bool:
        """Whether this member has used a later generation than the one that it has loaded."""
        return 0 < self.generation < self._required

    def report(self) -> RootSecretsReport | None:
        """Return the generations for `GET /cluster`, or None if the file has none."""
        return RootSecretsReport(self.generation, self._required) if self.generation else None

    async def run(self) -> None:
        """Reload periodically until cancelled."""
        while True:
            await asyncio.sleep(RELOAD_INTERVAL_S)
            await self.reload()

    async def reload(self) -> None:
        """Drop the secrets that have expired, and load the file if it has changed."""
        self._load(self._loaded)
        try:
            found = await asyncio.to_thread(
                read_root_secrets, self._path, allow_weak=self._allow_weak
            )
        except InvalidRootSecrets as error:
            if self.file_error != str(error):
                self._logger.event(
                    "root_secret_reload_failed",
                    level="warning",
                    error=f"{self._path}: {error}",
                    message="the previous root secrets remain in force",
                )
            self.file_error = str(error)
        else:
            if found != self._in_file and (not found.generation or self._is_newer(found)):
                self._load(found)
            self._in_file = found
            self.file_error = ""
        await self._record()

    async def replace(self, given: RootSecretSet) -> None:
        """Load a set from the admin API, unless it is not newer. Raises `AdminError`."""
        if not self.generation or not given.generation:
            raise AdminError(
                "change_refused",
                "both the request and this member's root secret file must have a generation; "
                "edit the file instead",
            )
        try:
            _validate(given)
        except InvalidRootSecrets as error:
            raise AdminError("invalid_request", str(error)) from None
        if self._is_newer(given):
            self._load(given)
        await self._record()

    async def start_recording(self) -> None:
        """Keep the record from now on. Until it has an identity, the directory stays empty."""
        self._may_record = True
        await self._record()

    def announce_with(self, announce: Callable[[bytes], None]) -> None:
        """Pass this member's encoded notice to `announce` now, and after each change."""
        self._announce = announce
        announce(msgspec.msgpack.encode(self._notice))

    def received(self, sender: MemberId, body: bytes | memoryview) -> None:
        """Apply the notice of another member."""
        self._peers.record(sender, body)
        self._load(self._loaded)

    def _is_newer(self, found: RootSecretSet) -> bool:
        return found.generation > self.generation

    def _load(self, found: RootSecretSet) -> None:
        """Make `found` the loaded set. Expired secrets are forgotten, as the clock may go back."""
        now = self._now()
        before = self.generation
        valid = tuple(s for s in found.secrets if s.expires_at is None or now < s.expires_at)
        self._loaded = RootSecretSet(found.generation, valid)
        self._required = max(self._required, found.generation)
        self._update_notice()
        accepted = () if self.is_outdated else self._without_withdrawn()
        if self._accepted and (accepted, found.generation) != (self._accepted, before):
            self._logger.event(
                "root_secrets_changed", generation=found.generation, accepted=len(accepted)
            )
        if accepted != self._accepted:
            self._accepted = accepted
            self._authenticator.set_root_secrets(accepted)

    def _update_notice(self) -> None:
        valid = tuple(self._digest(each.secret) for each in self._loaded.secrets)
        removed = tuple(digest for digest in self._digests if digest not in valid)
        if not self.generation:
            self._digests = (*valid, *removed)[:DIGESTS_MAX]
        notice = Notice(self.generation, valid, removed)
        if notice != self._notice:
            self._notice = notice
            self._announce(msgspec.msgpack.encode(notice))

    def _without_withdrawn(self) -> tuple[str, ...]:
        """Return the loaded secrets that no peer has withdrawn, and log a withdrawal once."""
        secrets = [each.secret for each in self._loaded.secrets]
        withdrawn = tuple(
            s for s in secrets if self._peers.has_withdrawn(self._digest(s), self.generation)
        )
        if withdrawn and withdrawn != self._withdrawn:
            self._logger.event(
                "root_secret_withdrawn",
                level="warning",
                count=len(withdrawn),
                message="this member refuses a root secret that another member has removed; update "
                f"{self._path}",
            )
        self._withdrawn = withdrawn
        return tuple(secret for secret in secrets if secret not in withdrawn)

    async def _record(self) -> None:
        """Update the record on disk. On a full disk, the next reload tries again."""
        async with self._recording:
            record = _Recorded(self._required, self._digests)
            if self._may_record and record != self._recorded:
                block = encode_marker(_MAGIC, record)
                with contextlib.suppress(OSError):
                    await asyncio.to_thread(
                        replace_atomically, self._files, "", GENERATION_FILE, block
                    )
                    self._recorded = record


def _read_record(files: Files) -> _Recorded:
    """Return the record in the data directory, or an empty one if it is missing or unusable."""
    try:
        return decode_marker(_MAGIC, _Recorded, read_small_file(files, GENERATION_FILE))
    except OSError, Malformed:
        return _Recorded(0)
