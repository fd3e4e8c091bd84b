"""The Kubernetes objects of the corpus, which the operator writes on a fake API server.

A moment is the state of one namespace at rest: all its objects, the time, and the responses of its
members. `Replay` presents a moment to a new operator process, as after an upgrade of the operator.
"""

import asyncio
import json
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from corpus.layout import Corpus
from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.store.reconciler import StoreReconciler
from fauna_operator.errors import Unreachable
from fauna_operator.model import MemberResponse, names
from fauna_operator.model.backups import ArchiverReport
from fauna_operator.model.objects import Manifest
from fauna_operator.model.references import STORE_KIND
from support.k8s.fake_site import Site, SiteOperator
from support.k8s.site_world import new_start, new_world

Moment = dict[str, Any]


def write(corpus: Corpus) -> None:
    """Store both sites after a switchover and a restore."""
    with new_world(new_start(is_fenced=True)) as world, tempfile.TemporaryDirectory() as folder:
        world.switch_over()
        world.restore("primary", "newest")
        world.finish()
        for name, site in world.sites.items():
            moment = asyncio.run(_moment(site))
            Path(folder, f"{name}.json").write_text(json.dumps(moment, indent=1))
        corpus.pack("kubernetes", Path(folder))


async def _moment(site: Site) -> Moment:
    for name in site.names_of(STORE_KIND):
        await StoreReconciler(site, (site.name, name)).reconcile()
    pods = [site.objects["Pod", name]["metadata"]["labels"] for name in site.names_of("Pod")]
    members = [int(each[names.MEMBER_ID]) for each in pods if names.MEMBER_ID in each]
    responses = {each: await site.get_status(Address(each, "", "")) for each in members}
    return {
        "namespace": site.name,
        "now_s": site.now(),
        "objects": list(site.objects.values()),
        "members": msgspec.to_builtins(responses),
        "archiver": msgspec.to_builtins(await site.read_report("")),
    }


def moments(corpus: Corpus, folder: Path) -> list[Moment]:
    """Return the stored moments, using `folder` for their files."""
    paths = sorted(corpus.unpack("kubernetes", folder).iterdir())
    return [json.loads(path.read_text()) for path in paths]


@dataclass
class Replay(Site):
    """A namespace with the objects of a moment, whose members repeat their responses."""

    moment: Moment = field(default_factory=dict)
    reads: int = 0  # of the members' status

    @classmethod
    def of(cls, moment: Moment) -> Replay:
        objects = json.loads(json.dumps(moment["objects"]))
        return cls(
            objects={(each["kind"], each["metadata"]["name"]): each for each in objects},
            last_id=1_000_000,
            name=moment["namespace"],
            started_at=moment["now_s"],
            moment=moment,
        )

    async def reconcile(self, rounds: int) -> None:
        """Run a new operator, with all reconcilers of a site."""
        operator = SiteOperator(self)
        for _ in range(rounds):
            await operator.reconcile()
            self.seconds += 5

    async def get_status(self, address: Address) -> MemberResponse:
        self.reads += 1
        if (response := self.moment["members"].get(str(address.member_id))) is None:
            raise Unreachable("connection refused")
        return msgspec.convert(response, MemberResponse)

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        self.log.append(f"post {path}")

    async def query(self, _connection: object, _database: str, fql: str, **_: object) -> Manifest:
        raise Unreachable("connection refused")

    async def read_report(self, _ip: str) -> ArchiverReport:
        return msgspec.convert(self.moment["archiver"], ArchiverReport)

    def follow_operator(self) -> None:
        """Do nothing, because the archiver and the replayer are not modelled."""
