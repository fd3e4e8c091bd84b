"""The data that each release wrote, opened by real members and compared with its answers."""

import json
import shutil
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from corpus import census
from corpus.layout import ALL, CURRENT, Corpus
from corpus.questions import ROOT_SECRETS, Session
from faunadb.model.codec import FEATURE_LEVEL
from faunadb.model.words import DEFAULT_LANGUAGE, analyzer_version
from faunadb.node.leader.index_watch import SURVEY_PAUSE_S_MIN
from released_versions import released_versions
from support.process.cluster import (
    SECRET,
    Cluster,
    cluster,
    make_certificates,
    run_program,
    wait_until,
)
from support.process.standby import administer
from support.upgrade import committed_version

pytestmark = pytest.mark.process
# `make test` opens the newest directory after a crash, and restores the oldest archive.
GATE = [(ALL[-1], "crashed"), (ALL[0], "point in time")]
BRANCH = "ROOT:shop/branch:admin"
# The previous release, if a cluster can return to it because it has the same feature level.
ROLLBACKS = [
    release
    for release in [each for each in released_versions() if each.version != CURRENT.version][-1:]
    if FEATURE_LEVEL == Corpus(release.version).read("encodings")["feature_level"]
]


def cases(section: str) -> list[Any]:
    """Return each corpus for the working tree, and the current one for the commit of a rollback."""
    found = [(corpus, name) for corpus in ALL for name in corpus.read("answers")[section]]
    return [
        pytest.param(
            corpus,
            name,
            "",
            id=f"{corpus}-{name}",
            marks=pytest.mark.gate if (corpus, name) in GATE else (),
        )
        for corpus, name in found
    ] + [
        pytest.param(
            corpus, name, release.commit, id=f"rollback-{name}", marks=pytest.mark.extended
        )
        for release in ROLLBACKS
        for corpus, name in found
        if corpus == CURRENT
    ]


@pytest.fixture
def _programs_of_commit(commit: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make new processes run the test's parameter `commit`, unless that is empty."""
    if commit:
        monkeypatch.setenv(
            "PYTHONPATH", committed_version(commit, tmp_path).environment["PYTHONPATH"]
        )


def check_answers(members: Cluster, corpus: Corpus, stage: str, *groups: str) -> None:
    """Ask the recorded questions, without rebuilding any index."""
    answers = corpus.read("answers")
    questions = [each for group in groups for each in answers["stages"][f"{stage} {group}"]]
    with closing(Session(members.leader())) as session:
        assert answers["analyzer"] == analyzer_version(DEFAULT_LANGUAGE)
        session.wait_for_builds(questions)
        for question in questions:
            check_answer(session, question)
        wait_for_checks(members)
        for question in questions:  # A repair would have ended the history of an index.
            check_answer(session, question)


def check_answer(session: Session, question: dict[str, Any]) -> None:
    answers = question["answer"], session.answer(question)
    if "Item.definition.fields" in question.get("query", ""):
        # Up to version 0.6.0, this query also showed the field that is only staged.
        assert "stock: Int = 0" in session.staged_text(question["secret"])
        for answer in answers:
            answer["data"][1].pop("stock", None)
    assert answers[0] == answers[1], question


def wait_for_checks(members: Cluster) -> None:
    """Wait until a new survey finds no unchecked index."""

    def are_done() -> bool:
        metrics = members.leader().admin("/metrics").body
        return "\nfaunadb_unchecked_indexes 0.0" in metrics

    time.sleep(SURVEY_PAUSE_S_MIN)
    wait_until(are_done, "the indexes are checked")


@contextmanager
def member_on(directory: Path) -> Iterator[Cluster]:
    """Run a member on a copy of a data directory, with new certificates and a new address."""
    identity = census.identity_of(directory)
    with cluster(1, formed=False, started=False) as members:
        member, cluster_id = members[1], identity.cluster_id.hex()
        shutil.copytree(directory, member.data_dir)
        shutil.rmtree(members.folder / "tls")
        make_certificates(members.folder / "tls", cluster_id, [member.address])
        (members.folder / "root-secret").write_text(ROOT_SECRETS)
        own = f"--cluster-id={cluster_id}", f"--incarnation={identity.incarnation}"
        member.arguments = [*member.arguments, *own]
        member.start()
        yield members


@pytest.mark.usefixtures("_programs_of_commit")
@pytest.mark.parametrize(("corpus", "name", "commit"), cases("directories"))
def test_member_starts_on_a_data_directory(corpus: Corpus, name: str, tmp_path: Path) -> None:
    expected = corpus.read("answers")["directories"][name]

    with member_on(corpus.unpack("data", tmp_path) / "directories" / name) as members:
        is_primary = members.leader().status()["cluster_role"]["is_primary"]
        assert expected["role"] == ("primary" if is_primary else "standby")
        if not is_primary:
            undone = administer(members, "standby", "undo-demotion", "--force")
            assert 0 == undone.returncode, undone.stderr

        check_answers(members, corpus, expected["stage"], "exported", "unexported", "tokens")


@pytest.mark.usefixtures("_programs_of_commit")
@pytest.mark.parametrize(("corpus", "name", "commit"), cases("restores"))
def test_backup_and_archive_are_restored(corpus: Corpus, name: str, tmp_path: Path) -> None:
    data, restore = corpus.unpack("data", tmp_path), corpus.read("answers")["restores"][name]

    with cluster(1, formed=False, started=False) as members:
        member = members[1]
        target = member.data_dir, members.cluster_id, member.address.name
        result = json.loads(run_program(*census.restore_arguments(data, restore, *target)).stdout)
        assert restore["result"] == {key: result[key] for key in restore["result"]}
        member.start()
        members.enable_writes(1)

        check_answers(members, corpus, restore["stage"], "exported", "unexported")


@pytest.mark.parametrize("name", ["gzip", pytest.param("plain", marks=pytest.mark.extended)])
@pytest.mark.parametrize("corpus", ALL, ids=str)
def test_export_is_imported(corpus: Corpus, name: str, tmp_path: Path) -> None:
    export = corpus.unpack("data", tmp_path) / "exports" / name
    rejects = tmp_path / "rejects.jsonl"

    with cluster(1) as members, closing(Session(members.leader())) as session:
        access = "--endpoint", members.leader().address.endpoint, "--secret", SECRET
        command = "import", str(export), f"--rejects={rejects}", *access
        if (export / "databases").exists():
            # A descendant has an index whose build has failed, because one document is too large.
            assert 3 == run_program(*command, check=False).returncode
            [rejected] = map(json.loads, rejects.read_text().splitlines())
            assert "index tooLarge" in rejected["reason"]
            session.run({"secret": BRANCH, "query": "Wide.definition.update({indexes: null}).name"})
        run_program(*command)

        check_answers(members, corpus, "third", "exported")
