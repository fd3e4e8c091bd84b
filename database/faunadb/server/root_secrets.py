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
"""

import asyncio
import contextlib
import time
from collections.abc import Callable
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
from faunadb.server.process.log import Logger

GENERATION_FILE = "ROOT_GENERATION"
RELOAD_INTERVAL_S = 1.0
SECRETS_MAX = 8
FILE_BYTES_MAX = 64 * 1024
GENERATION_MAX = 2**53
_MAGIC = b"FaunaRSG"


class InvalidRootSecrets(Exception):
    """A set of root secrets is unreadable, malformed or weak. The message contains no secret."""


class _Recorded(msgspec.Struct, frozen=True):
    generation: int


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
        allow_weak: bool = False,
    ) -> None:
        self._path = path
        self._files = files
        self._authenticator = authenticator
        self._allow_weak = allow_weak
        self._logger = logger
        self._now = now
        self._recorded = _read_generation(files)
        self._required = self._recorded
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
        """Record generations from now on. Until it has an identity, the directory stays empty."""
        self._may_record = True
        await self._record()

    def _is_newer(self, found: RootSecretSet) -> bool:
        return found.generation > self.generation

    def _load(self, found: RootSecretSet) -> None:
        """Make `found` the loaded set. Expired secrets are forgotten, as the clock may go back."""
        now = self._now()
        before = self.generation
        valid = tuple(s for s in found.secrets if s.expires_at is None or now < s.expires_at)
        self._loaded = RootSecretSet(found.generation, valid)
        self._required = max(self._required, found.generation)
        accepted = () if self.is_outdated else tuple(each.secret for each in valid)
        if self._accepted and (accepted, found.generation) != (self._accepted, before):
            self._logger.event(
                "root_secrets_changed", generation=found.generation, accepted=len(accepted)
            )
        if accepted != self._accepted:
            self._accepted = accepted
            self._authenticator.set_root_secrets(accepted)

    async def _record(self) -> None:
        """Write the highest generation to disk. On a full disk, the next reload tries again."""
        async with self._recording:
            required = self._required
            if self._may_record and required > self._recorded:
                block = encode_marker(_MAGIC, _Recorded(required))
                with contextlib.suppress(OSError):
                    await asyncio.to_thread(
                        replace_atomically, self._files, "", GENERATION_FILE, block
                    )
                    self._recorded = required


def _read_generation(files: Files) -> int:
    """Return the recorded generation, or 0 if there is no usable record."""
    try:
        return decode_marker(_MAGIC, _Recorded, read_small_file(files, GENERATION_FILE)).generation
    except (OSError, Malformed):
        return 0
