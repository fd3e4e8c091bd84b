"""The operator's query that disables the source of a moved database, on a restored member."""

from pathlib import Path
from typing import Any

import pytest

from fauna_operator.controllers.cluster.moved_sources import DISABLE_AGAIN
from fauna_operator.model.api.database import MOVED_TO
from support.process.archive import create_backup, run_restore
from support.process.cluster import cluster, wait_until

pytestmark = pytest.mark.process
PAST, FUTURE = "2001-01-01T00:00:00Z", "2101-01-01T00:00:00Z"
TENANT = ["namespace_web"]


def test_source_is_disabled_while_clients_cannot_write(tmp_path: Path) -> None:
    store = tmp_path / "store"
    with cluster(1) as members:
        member = members.leader()
        ids = {
            name: member.query(f'Database.create({{name: "{name}", mode: {mode}}}).global_id').data
            for name, mode in (("shop", "null"), ("reopened", '"read_only"'), (TENANT[0], "null"))
        }
        create_backup(members, store)
        member.kill()
        member.data_dir.rename(tmp_path / "old")
        code, output = run_restore(store, members, member.data_dir, address=member.address)
        assert 0 == code, output
        member.arguments = [*member.arguments, "--incarnation=2", "--member-id=9"]
        member.start()
        wait_until(member.is_leader, "the restored member is the leader")

        def prepare(name: str, id_: str, at: str = FUTURE, **fields: Any) -> int:
            arguments = {"name": name, "id": id_, "disabled_at": at, "field": MOVED_TO}
            arguments |= {"cluster": "east", "target_id": "b"}
            body = {"voters": 1, "path": [], "query": DISABLE_AGAIN, "arguments": arguments}
            return member.admin("/cluster/prepare", body | fields).status

        def mode(name: str) -> Any:
            return member.query(f'Database.byName("{name}")!.mode').data

        wait_until(lambda: prepare("missing", "a") == 200, "the leader evaluates writes")
        assert 409 == prepare("shop", ids["shop"], voters=3)
        assert 400 == prepare("shop", ids["shop"], path=["missing"])
        assert 200 == prepare("shop", ids["shop"], path=TENANT)
        assert 200 == prepare("shop", "another")
        assert mode("shop") is None
        assert 200 == prepare("reopened", ids["reopened"], PAST)
        assert "read_only" == mode("reopened")

        assert [200, 200] == [prepare("shop", ids["shop"]) for _ in range(2)]

        assert "disabled" == mode("shop")
        dated = f'let d = Database.byName("shop")!; d.data.{MOVED_TO}.time == d.mode_ts'
        assert member.query(dated).data is True
        assert 429 == member.query('Collection.create({name: "A"})').status
        members.enable_writes(1)
        assert 200 == prepare("reopened", ids["reopened"])
        assert "read_only" == mode("reopened")
