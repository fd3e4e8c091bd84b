"""The backup manifest and the layout of a backup in the object store.

See also `docs/internals/storage-formats.md`.

    {clusterID}/{backupID}/data-00001-{run}.zst …   parts, each an independent zstd frame
    {clusterID}/{backupID}/manifest.json            written last; completes the backup

This module does not access the object store. Unknown format versions are rejected.

Note: a manifest is untrusted input, so the part names in it are validated before use.
"""

import hashlib
import re
from collections.abc import Iterator
from functools import cached_property
from typing import Annotated

import msgspec

from faunadb.backup.stores.encryption import encrypted_size
from faunadb.errors import Corrupt, check_format
from faunadb.model.clock_leads import ClockSample
from faunadb.model.role import Role

FORMAT = 5
MIB = 1024 * 1024
PART_BYTES = 64 * MIB  # target size; the batch that reaches it is the part's last
SHARED_PART_BYTES = MIB  # target size of a part with the pairs of several databases
SHORT_PARTS_MAX = 2000  # parts that end early for that reason; each costs a request
PART_BYTES_MAX = 256 * MIB  # read limit; a pair is never larger than a request
STORED_BYTES_MAX = PART_BYTES_MAX
MANIFEST_BYTES_MAX = 64 * MIB  # 100,000 parts, 6 TiB
MANIFEST = "manifest.json"
KEEP, EXPIRED = "keep", "expired"  # markers in a backup's folder; see `retention.py`
COMPARED = "compared"  # a marker: a replay of the archive has reached the backup's state hash
LOG = "log"  # folder of the log archive, next to the cluster's backups
_ZEROS = "0" * 64
_CLUSTER_ID = re.compile(r"[0-9a-f]{32}")
_KEY = re.compile(r"(?:[0-9a-f]{2})*")
_BACKUP_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,126}")
PART_PREFIX = "data-"
PROPOSAL = f"{PART_PREFIX}proposal"  # It and its votes are deleted like the parts of another run.
_PART = re.compile(PART_PREFIX + r"[0-9]{5,}-[0-9a-f]{8}([0-9a-f]{8})?\.zst")


class Part(msgspec.Struct, frozen=True, kw_only=True):
    """One data object of a backup. `sha256` covers the compressed bytes. Keys are in hex."""

    name: str
    pairs: int
    bytes: int
    stored_bytes: int
    sha256: str
    first_key: str
    last_key: str

    def has_size(self, listed_bytes: int | None) -> bool:
        """Return whether an object of this size can be the part, encrypted or not."""
        return listed_bytes in (self.stored_bytes, encrypted_size(self.stored_bytes))


class Retention(msgspec.Struct, frozen=True):
    """The retention policy of a backup. A base backup has no schedule, and follows all of them."""

    schedule: str = ""
    run_s: Annotated[int, msgspec.Meta(ge=0)] = 0  # the scheduled Unix time; 0 for an extra backup
    keep_last: Annotated[int, msgspec.Meta(ge=1)] = 1
    max_age_s: Annotated[int, msgspec.Meta(ge=0)] = 0  # 0 means no limit


class Manifest(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """The description of a complete backup.

    IDs and hashes are lower-case hex. Timestamps are microseconds since the Unix epoch.
    """

    format: int = FORMAT
    cluster_id: str
    incarnation: int
    incarnation_salt: str
    backup_id: str
    member: str
    cluster: str = ""  # "namespace/name" or "name"; "" if the backup was taken without a name
    created: str  # when the snapshot was requested, in RFC 3339
    verified: str = ""  # "none", "checksum" or "restore": the check before the manifest was written
    term: int
    index: int
    last_ts: int
    ceiling: int
    clock: ClockSample | msgspec.UnsetType = msgspec.UNSET  # unset for a standby, or if unknown
    open_for_clients: bool
    role: Role = Role()
    demoted_us: int = 0  # see `StateMetadata.demoted_us`
    feature_level: int
    audience_bits: int = 0  # see `StateMetadata`
    state_hash: str
    retention: Retention | msgspec.UnsetType = msgspec.UNSET  # unset if it never expires
    pairs: int
    documents: dict[str, int]  # by collection, or `database/collection` in child databases
    parts: tuple[Part, ...]
    digest: str = ""  # of the manifest itself; see `encode_manifest`

    @cached_property
    def sha256(self) -> str:
        """The SHA-256 of the bytes that this manifest was decoded from, or else of its encoding."""
        return hashlib.sha256(encode_manifest(self)).hexdigest()

    def size_bytes(self) -> int:
        """Return the uncompressed size of all parts."""
        return sum(part.bytes for part in self.parts)

    def stored_bytes(self) -> int:
        return sum(part.stored_bytes for part in self.parts)


class _Head(msgspec.Struct):
    format: int
    digest: str = ""


def check_cluster_id(text: str) -> str:
    """Normalize a cluster ID to 32 lower-case hex digits. Raises ValueError if it is invalid."""
    plain = text.replace("-", "").lower()
    if not _CLUSTER_ID.fullmatch(plain):
        raise ValueError(f"{text!r} is not 32 hex digits")
    return plain


def check_backup_id(text: str) -> str:
    """Return `text` if it is a valid backup ID. Raises ValueError otherwise."""
    if not _BACKUP_ID.fullmatch(text) or text == LOG:
        raise ValueError(
            f"{text!r} is not a valid backup ID: use at most 127 letters, digits, '.', '_' or '-',"
            " starting with a letter or digit; 'log' is reserved"
        )
    return text


def backup_folder(cluster_id: str, backup_id: str) -> str:
    """Return the key prefix of a backup."""
    return f"{cluster_id}/{backup_id}"


def part_name(number: int, run: str) -> str:
    """Return the object name of part `number`, counted from 1.

    `run` is eight hex digits that identify the attempt, so attempts never overwrite each other.
    """
    return f"{PART_PREFIX}{number:05d}-{run}.zst"


def is_part_name(object_name: str) -> bool:
    return _PART.fullmatch(object_name) is not None


def name_tag(cluster: str) -> str:
    """Return the end of `run`, which identifies a cluster's parts if they have no manifest."""
    return hashlib.sha256(cluster.encode()).hexdigest()[:8] if cluster else ""


def name_tag_of(object_name: str) -> str:
    """Return the `name_tag` in the name of a part, or "" if it has none or is another object."""
    found = _PART.fullmatch(object_name)
    return found[1] or "" if found else ""


def redacted(manifest: Manifest) -> Manifest:
    """Return a valid manifest without keys, collection names and hashes of the data."""
    parts = tuple(
        msgspec.structs.replace(part, sha256="", first_key=f"{at:08x}", last_key=f"{at:08x}")
        for at, part in enumerate(manifest.parts)
    )
    documents = {"": sum(manifest.documents.values())}
    return msgspec.structs.replace(manifest, state_hash="0" * 32, documents=documents, parts=parts)


def encode_manifest(manifest: Manifest) -> bytes:
    """Encode a manifest as indented JSON.

    Its `digest` is the SHA-256 of the encoding in which that field is 64 zeros.
    """
    plain = msgspec.structs.replace(manifest, digest=_ZEROS)
    return insert_digest(msgspec.json.format(msgspec.json.encode(plain), indent=2) + b"\n")


def insert_digest(block: bytes) -> bytes:
    """Replace the zero placeholder in an encoded manifest with its digest."""
    assert block.count(_digest_field(_ZEROS)) == 1
    return block.replace(_digest_field(_ZEROS), _digest_field(hashlib.sha256(block).hexdigest()))


def decode_manifest(block: bytes | memoryview, location: str) -> Manifest:
    """Decode and validate a manifest. `location` is used in error messages.

    Raises `UnsupportedFormat`, or `Corrupt` with reason `manifest`. The version is checked before
    the digest, because another format may compute the digest differently.
    """
    block = bytes(block)
    try:
        head = msgspec.json.decode(block, type=_Head)
        check_format(location, head.format, FORMAT)
        found = hashlib.sha256(
            block.replace(_digest_field(head.digest), _digest_field(_ZEROS))
        ).hexdigest()
        if found != head.digest:
            raise Corrupt("manifest", f"{location}: expected SHA-256 {head.digest}, found {found}")
        manifest = msgspec.json.decode(block, type=Manifest)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Corrupt("manifest", f"{location} cannot be read: {error}") from error
    if inconsistency := next(_inconsistencies(manifest), None):
        raise Corrupt("manifest", f"{location}: {inconsistency}")
    # Another version has other fields, so encoding the manifest again may give other bytes.
    vars(manifest)["sha256"] = hashlib.sha256(block).hexdigest()
    return manifest


def _digest_field(digest: str) -> bytes:
    return b'"digest": "%s"' % digest.encode()


def _inconsistencies(manifest: Manifest) -> Iterator[str]:
    """Yield a message for each invalid or inconsistent field."""
    if manifest.index < 1 or manifest.term < 1:
        yield "the index and the term must be at least 1"
    if not re.fullmatch(r"[0-9a-f]{32}", manifest.state_hash):
        yield "the state hash is not 32 hex digits"
    if sum(part.pairs for part in manifest.parts) != manifest.pairs:
        yield "the pair counts of the parts do not add up to the total"
    last = ""
    for part in manifest.parts:
        if not is_part_name(part.name):
            yield f"{part.name!r} is not a valid part name"
        if not 0 < part.bytes <= PART_BYTES_MAX or not 0 < part.stored_bytes <= STORED_BYTES_MAX:
            yield f"{part.name} has invalid sizes: {part.bytes} bytes, {part.stored_bytes} stored"
        if not (_KEY.fullmatch(part.first_key) and _KEY.fullmatch(part.last_key)):
            yield f"the keys of {part.name} are not in hex"
        if not last < part.first_key <= part.last_key:
            yield f"the keys of {part.name} do not follow those of the previous part"
        last = part.last_key
