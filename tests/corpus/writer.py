"""The scenario in which real members and commands write the data of the corpus.

    east   writes the dataset, is backed up and killed, continues, is fenced, and is demoted
    west   is seeded from that backup, replays east's archive, is promoted, and is recovered

The result is `data.tar.xz` with the files, and `answers.json` with the answers that they must give.
"""

import json
import os
import shutil
import signal
import socket
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import patch

from click.testing import CliRunner

from corpus import census
from corpus.layout import DATASET, FOLDER, ROOT, Corpus
from corpus.past import use_clock
from corpus.questions import ROOT_SECRETS, Question, Session, question_of
from faunadb.cli.main import commands
from faunadb.model.codec import RemoveVersions
from faunadb.model.times import format_time
from faunadb.model.values import Time
from faunadb.model.words import DEFAULT_LANGUAGE, analyzer_version
from support.process.archive import running_archiver
from support.process.cluster import SECRET, Cluster, cluster, wait_until
from support.process.shifted_clock import ShiftedClock
from support.process.standby import running_replayer, seeded_standby, wait_for_replay
from support.s3 import S3Server, s3_server

START = datetime(2020, 1, 1, tzinfo=UTC)
PAUSE_S = 2 * 3600  # Long enough for history to be removed.
KEY = "0123456789abcdef" * 4
PAUSED = "--pause-background-work"
# Files that hold no data, and that a member creates again.
SCRATCH = shutil.ignore_patterns("lock.mdb", "spare.*", "new.tmp", "LOCK", "CHECKPOINT.next")


def write(corpus: Corpus) -> None:
    """Run the scenario, and store its result in `corpus`."""
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        scratch = Path(name)
        scenario = Scenario(stack, scratch, stack.enter_context(_past_clock(scratch)))
        scenario.run()
        _check_anonymous(scenario.out)
        corpus.pack("data", scenario.out)
        corpus.write("answers", scenario.answers, depth=3)


@contextmanager
def _past_clock(scratch: Path) -> Iterator[ShiftedClock]:
    """Run this and all new Python processes with a clock that begins at `START`."""
    clock = ShiftedClock(scratch / "clock")
    clock.set_jump(START.timestamp() - time.time())
    paths = os.pathsep.join([str(FOLDER / "startup"), os.environ["PYTHONPATH"]])
    with patch.dict(os.environ, clock.environment, PYTHONPATH=paths), use_clock(clock):
        yield clock


def _check_anonymous(folder: Path) -> None:
    """Check that no file names this machine or a path on it."""
    words = [str(ROOT), f"{tempfile.gettempdir()}/", socket.gethostname()]
    for name, data in census.readable_contents(folder):
        found = [word for word in words if len(word) > 4 and word.encode() in data]
        assert not found, f"{name} contains {found}"


class Scenario:
    """The two clusters, the files that they leave in `out`, and their `answers`."""

    def __init__(self, stack: ExitStack, scratch: Path, clock: ShiftedClock) -> None:
        self._stack, self._scratch, self._clock = stack, scratch, clock
        self.out = scratch / "out"
        self._plain, self._encrypted = self.out / "stores/plain", self.out / "stores/encrypted"
        (self.out / "keys").mkdir(parents=True)
        (self.out / "keys" / "current").write_text(KEY)
        (self.out / "keys" / "former").write_text(KEY[::-1])  # The fencing record then has seals.
        self._with_key = "--encryption-key-dir", str(self.out / "keys")
        self._s3 = stack.enter_context(s3_server(scratch / "s3"))
        self._fencing = _fencing_options(self._s3, self.out / "keys")
        self._east = stack.enter_context(cluster(1, arguments=[*self._fencing, "east", PAUSED]))
        self._session = stack.enter_context(closing(Session(self._east[1])))
        self._secrets: dict[str, str] = {}
        self.answers: dict[str, Any] = {
            "analyzer": analyzer_version(DEFAULT_LANGUAGE),
            "directories": {},
            "restores": {},
            "stages": {},
        }

    def run(self) -> None:
        east = self._east
        tokens = self._write_first_stage()
        _back_up(east, self._plain, "east", "--keep")
        east[1].kill()
        self._keep_directory("crashed", east, "first", "primary")
        east[1].arguments = [each for each in east[1].arguments if each != PAUSED]
        self._clock.advance(PAUSE_S)
        east[1].start()
        east.leader()
        with ExitStack() as stack:
            archiver = stack.enter_context(running_archiver(east, self._plain, east.members))
            self._record("first", tokens)
            west = self._stack.enter_context(seeded_standby(self._plain, 1))
            _back_up(west, self._encrypted, "west", *self._with_key)
            west_archiver = stack.enter_context(
                running_archiver(west, self._encrypted, west.members, *self._with_key)
            )
            stack.enter_context(running_replayer(west, self._plain))
            target = self._write_later_stages()
            self._use_fencing()
            wait_for_replay(west, east.leader().status()["txn_ts"])
            token = json.loads(_administer(east, "standby", "demote"))["token"]
            archiver.wait_for(east.leader().status()["commit"])
            _administer(west, "standby", "promote", "--token", token)
            west_archiver.wait_for(west.leader().status()["commit"])
            assert 0 == archiver.kill(signal.SIGTERM) == west_archiver.kill(signal.SIGTERM)
        _stop(east)
        self._keep_directory("demoted", east, "third", "standby")
        _recover(west)
        self._keep_directory("recovered", west, "third", "primary")
        backup = f"--from-cluster-id={east.cluster_id}", "--backup-id=east"
        self._keep_restore("backup", "first", "plain", *backup)
        self._keep_restore("point in time", "second", "plain", f"--target-time={target}")
        self._keep_restore("encrypted", "third", "encrypted")

    # ------------------------------------------------------------ writes

    def _execute(self, stage: str) -> None:
        for statement in DATASET[stage]:
            self._session.run(statement)

    def _write_first_stage(self) -> list[Question]:
        """Write what the first backup holds. Return the questions that use its tokens."""
        run = self._session.run
        self._execute("layout")
        streams = [run(each)["@stream"] for each in DATASET["event_sources"]]
        self._execute("first")
        self._secrets = {name: run(text) for name, text in DATASET["secrets"].items()}
        self._push_schema("active_schema")
        run({"secret": "ROOT:shop:admin", "query": 'Item.create({ id: "1", name: "cup" })'})
        self._push_schema("staged_schema", "--stage")
        self._import()
        change = {"collection": "Sale", "where": "_ => true", "action": ".delete()"}
        assert "next_id" in self._session.post("/bulk/1", {"change": change, "step": "begin"})
        pages = [
            {"query": f'Set.paginate("{run(census.first_cursor(each))}").data'}
            for each in DATASET["paginated"]
        ]
        return [*pages, *({"feed": {"token": each}} for each in streams)]

    def _write_later_stages(self) -> str:
        """Write the second and the third stage, and return the time at which the second ends."""
        east = self._east
        self._execute("second")
        self._write_batch()
        target = format_time(Time.from_micros(east.leader().status()["txn_ts"]))
        self._record("second")
        self._execute("third")
        self._record("third")
        self._client_command("export", str(self.out / "exports/plain"))
        self._client_command("export", str(self.out / "exports/gzip"), "--gzip")
        self._restore_database()
        self._clock.advance(PAUSE_S)

        def removals() -> set[bool]:
            found = census.payloads(census.wal_entries(east[1].data_dir))
            return {each.dropped is None for each in found if isinstance(each, RemoveVersions)}

        wait_until(lambda: len(removals()) == 2, "history and a dropped collection are removed")
        return target

    def _restore_database(self) -> None:
        """Copy `shop`, and replace the copy with another, which inherits its audience."""
        east = self._east
        admin = f"{east[1].address.host}:{east[1].address.admin_port}"
        arguments = [
            *("backup", "restore-database", f"--store=file://{self._plain}", "--backup-id=east"),
            *(f"--members={admin}", f"--tls-dir={east.folder}/tls/load"),
            *(f"--cluster-id={east.cluster_id}", "--from-database=shop", "--database=copy"),
        ]
        first = json.loads(_run(*arguments))
        _run(*arguments, f"--replace={first['global_id']}")

    def _write_batch(self) -> None:
        """Let two writes arrive while the member is stopped, so that they share a log entry."""
        member, body = self._east[1], b'{"query": "Open.create({}).id"}'
        head = f"POST /query/1 HTTP/1.1\r\nhost: east\r\nauthorization: Bearer {SECRET}\r\n"
        request = f"{head}content-length: {len(body)}\r\n\r\n".encode() + body
        address = member.address.host, member.address.client_port
        with socket.create_connection(address) as one, socket.create_connection(address) as other:
            for is_stopped in (False, True):
                member.signal(signal.SIGSTOP if is_stopped else signal.SIGCONT)
                one.sendall(request)
                other.sendall(request)
                member.signal(signal.SIGCONT)
                assert all(each.recv(65536).startswith(b"HTTP/1.1 200") for each in (one, other))

    def _push_schema(self, name: str, *options: str) -> None:
        (folder := self._scratch / name).mkdir()
        (folder / "main.fsl").write_text(DATASET[name])
        self._client_command("schema", "push", str(folder), "--database=shop", "--yes", *options)

    def _import(self) -> None:
        """Import documents with their own `ts`: small and compressed, with and without a TTL."""
        (folder := self._scratch / "import/collections/Imported").mkdir(parents=True)
        common = {"coll": {"@mod": "Imported"}, "ts": {"@time": "2019-02-03T04:05:06Z"}}
        uuid = {"v": {"@uuid": "7d444840-9dc0-41d1-b245-5ffdce74fad2"}}
        large, ttl = {"text": "large " * 200}, {"ttl": {"@time": "2999-01-01T00:00:00Z"}}
        documents: list[dict[str, Any]] = [uuid, ttl, large, large | ttl]
        lines = [json.dumps({"id": str(n), **common, **each}) for n, each in enumerate(documents)]
        (folder / "Imported_00_000000.jsonl").write_text("\n".join(lines))
        self._client_command("import", str(self._scratch / "import"), "--no-schema")

    def _use_fencing(self) -> None:
        east = self._east
        _administer(east, "fencing", "set", "--lease=60")
        wait_until((east[1].data_dir / "LEASE").exists, "the lease is saved")
        shutil.copytree(
            self._s3.data / "fencing", self.out / "fencing", ignore=shutil.ignore_patterns(".*")
        )
        (record,) = (self.out / "fencing").iterdir()
        self.answers["fencing"] = census.read_fencing_record(record, self.out / "keys")
        _administer(east, "fencing", "remove")

    def _client_command(self, *arguments: str) -> None:
        _run(*arguments, "--endpoint", self._east[1].address.endpoint, "--secret", SECRET)

    # ------------------------------------------------------------ records

    def _record(self, stage: str, tokens: list[Question] | None = None) -> None:
        """Record the present answers to the queries of the dataset, and to `tokens`."""
        session = self._session
        groups = {
            "exported": [
                *map(question_of, DATASET["exported"]),
                *({"query": query, "totals": True} for query, _ in DATASET["totals"]),
                *({"query": query} for query in DATASET["searches"]),
            ],
            "unexported": [self._with_secret(question_of(each)) for each in DATASET["unexported"]],
            "tokens": tokens or [],
        }
        session.wait_for_builds([*groups["exported"], *groups["unexported"]])
        for query, scan in DATASET["totals"]:
            assert session.run(scan) == session.run(query), query
        for name, questions in groups.items():
            recorded = [each | {"answer": session.answer(each)} for each in questions]
            for each in recorded:
                assert each["answer"].get("error") in (None, "abort", "constraint_failure"), each
            self.answers["stages"][f"{stage} {name}"] = recorded

    def _with_secret(self, question: Question) -> Question:
        """Replace the name of a secret by the secret that the dataset has created."""
        secret = self._secrets.get(question.get("secret", ""))
        return question | {"secret": secret} if secret else question

    def _keep_directory(self, name: str, members: Cluster, stage: str, role: str) -> None:
        shutil.copytree(members[1].data_dir, self.out / "directories" / name, ignore=SCRATCH)
        self.answers["directories"][name] = {"stage": stage, "role": role}

    def _keep_restore(self, name: str, stage: str, store: str, *options: str) -> None:
        """Record the point and the state hash that a restore reaches."""
        restore = {"stage": stage, "store": store, "options": options}
        target = self._scratch / name
        arguments = census.restore_arguments(self.out, restore, target, "ab" * 16, "restored")
        result = json.loads(_run(*arguments))
        reached = {key: result[key] for key in ("index", "txn_ts", "state_hash")}
        self.answers["restores"][name] = restore | {"result": reached}


def _fencing_options(server: S3Server, keys: Path) -> list[str]:
    """Return the options for a fencing record, which the name of the site must follow."""
    return [
        *("--fencing-store", server.url("fencing"), "--fencing-key-dir", str(keys)),
        *("--fencing-credentials-dir", str(server.credentials), "--fencing-site"),
    ]


def _run(*arguments: str) -> str:
    """Run a `faunadb` command that must succeed in this process, and return its output."""
    with patch("signal.signal"):  # Ctrl-C must still stop the writer.
        result = CliRunner().invoke(commands, arguments, catch_exceptions=False)
    assert 0 == result.exit_code, f"{arguments}: {result.output}"
    return result.stdout


def _administer(members: Cluster, *arguments: str) -> str:
    leader = members.leader()
    endpoint = leader.address.admin_endpoint
    return _run(*arguments, "--endpoint", endpoint, "--tls-dir", str(leader.operator_tls))


def _back_up(members: Cluster, store: Path, name: str, *options: str) -> None:
    address = members.leader().address
    _run(
        *("backup", "create", "--members", f"{address.host}:{address.admin_port}"),
        *("--tls-dir", str(members.folder / "tls" / "backup"), "--store", f"file://{store}"),
        *("--cluster-id", members.cluster_id, "--cluster-name", f"{name}/orders"),
        *("--backup-id", name, *options),
    )


def _stop(members: Cluster) -> None:
    members[1].signal(signal.SIGTERM)
    assert 0 == members[1].exit_code()


def _recover(members: Cluster) -> None:
    """Begin a new incarnation as after the loss of a quorum, and stop the member again."""
    _stop(members)
    (members.folder / "root-secret").write_text(ROOT_SECRETS)
    member = members[1]
    recovery = "--recover-single", "--from-incarnation=1", "--to-incarnation=2", "--incarnation=2"
    member.arguments = [*member.arguments, *recovery]
    member.start()
    members.enable_writes(1)
    wait_until((member.data_dir / "ROOT_GENERATION").exists, "the generation is recorded")
    _stop(members)
