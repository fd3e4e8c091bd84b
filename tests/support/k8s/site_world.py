"""The users and the faults of two sites (`fake_site`), which `site_ledger` judges at every tick.

A step names a site as "east" or "west", or by its present role as "primary" or "standby".
Each site has three buckets. Its FaunaObjectStore, which has the name of the site, begins with the
first.
"""

import asyncio
import copy
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from fauna_operator.model import names
from fauna_operator.model.backups import FINALIZER, STORED, Backup
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.enums import ConditionType
from fauna_operator.model.objects import Manifest
from fauna_operator.model.references import STORE_KIND, referenced_name
from fauna_operator.model.role_changes import KIND, TERMINAL_PHASES
from faunadb_sim.fencing.records import RecordBucket
from support.k8s import fake_cluster
from support.k8s.api_faults import Crash
from support.k8s.fake_cluster import NAME
from support.k8s.fake_restore import POD, PVC, RESTORE
from support.k8s.fake_site import BACKUP, DATABASE, SCHEDULE, Site, SiteOperator, Store
from support.k8s.site_ledger import DROP_S_MAX, KEEP_LAST, Consent, Ledger
from support.k8s.site_members import Data, virtual_time
from support.k8s.stores import object_store

EAST, WEST = SITES = ("east", "west")
OTHER = {EAST: WEST, WEST: EAST}
BUCKETS = {site: (site, f"{site}-1", f"{site}-2") for site in SITES}
START, DAY_S = 1_800_000_000.0, 86_400
TICK_S, IDLE_TICK_S, IDLE_TICKS, TICKS_MAX = 2, 9, 3, 80
ENABLED, OF_CLUSTER = {"enabled": True}, {"clusterRef": {"name": NAME}}
RECORD_KEYS = "record-keys"
RECORD_STORE = {"s3": {"bucket": "records"}, "encryption": {"secretName": RECORD_KEYS}}
FENCING = {"storeRef": {"name": "records"}, "leaseDuration": "20s"}
# The manifests that both sites have beside their FaunaCluster.
COMPANIONS: dict[tuple[str, str], Manifest] = {
    (DATABASE, "blog"): {**OF_CLUSTER, "name": "blog", "deletionPolicy": "Delete"},
    (SCHEDULE, "daily"): {
        "schedule": "@daily",
        "startingDeadline": "24h",
        "retention": {"keepLast": KEEP_LAST},
        "template": {"spec": OF_CLUSTER},
    },
    (BACKUP, "manual"): OF_CLUSTER,
    (BACKUP, "manual-disposable"): {**OF_CLUSTER, "deletionPolicy": "Delete"},
}

Start = tuple[dict[str, Site], Ledger, bool]  # the sites, their ledger, and whether they are fenced


def storage(site: str) -> Manifest:
    """Return the reference to a site's store, which has the name of the site."""
    return {"name": site}


def manifest(owner: str, role: str, existing_backups: str, *, is_fenced: bool) -> Manifest:
    """Return the FaunaCluster that was written for the site `owner`."""
    source = {"clusterName": f"{OTHER[owner]}/{NAME}", "storeRef": storage(OTHER[owner])}
    return fake_cluster.resource(
        replicas=1,
        backup={"storeRef": storage(owner), "archive": ENABLED, "autoRestore": ENABLED},
        bootstrap={"existingBackups": existing_backups},
        **({"standby": {"source": source}} if role == "standby" else {}),
        **({"fencing": FENCING} if is_fenced else {}),
    )


def new_start(*, is_fenced: bool) -> Start:
    """Return a primary in the east with a standby in the west. `new_world` copies them."""
    stores = {bucket: Store() for name in SITES for bucket in BUCKETS[name]}
    records = RecordBucket()
    sites = {
        name: Site(
            name=name, stores=stores, records=records, started_at=START, confirms_restores=False
        )
        for name in SITES
    }
    with new_world((sites, Ledger(), is_fenced)) as world:
        for name, role in zip(SITES, ("primary", "standby"), strict=True):
            world.apply(name, "own", role)
            world.apply_companions(name)
        world.resume(DAY_S)
    for site in world.sites.values():
        assert find_condition(site.status, ConditionType.READY, "True"), site.status
    assert world.sites[EAST].is_writable
    world.ledger.seen.clear()
    return world.sites, world.ledger, is_fenced


@contextmanager
def new_world(start: Start) -> Iterator[World]:
    sites, ledger, is_fenced = copy.deepcopy(start)
    with asyncio.Runner() as runner, virtual_time(sites[EAST].now):
        yield World(sites, ledger, runner, is_fenced=is_fenced)


class World:
    """Two sites and their users. Each public method is one step, or a part of several."""

    def __init__(
        self, sites: dict[str, Site], ledger: Ledger, runner: asyncio.Runner, *, is_fenced: bool
    ) -> None:
        self.sites, self.ledger, self._runner, self._is_fenced = sites, ledger, runner, is_fenced
        self._operators = {name: SiteOperator(site) for name, site in sites.items()}
        self._stopped: set[tuple[str, str]] = set()  # the site, and the part of it
        self._applied: list[Manifest] = []  # the confirmed manifests, as Git would hold them
        self._tokens = [f"1-{0:032x}"]  # those that a user has seen

    # -- Manifests -----------------------------------------------------------------------------

    def apply(self, name: str, owner: str, role: str, variant: str = "", ticks: int = -1) -> None:
        """Apply a FaunaCluster that was written for this site ("own") or for the other one.

        The `variant` "Ignore" has that `existingBackups`, and "fencing" has that field if the
        sites' other manifests lack it, or else lacks it.
        """
        site = self._site(name)
        written_for = site.name if owner == "own" else OTHER[site.name]
        if site.cluster is None:
            self._prepare_creation(site, written_for)
        existing_backups = "Ignore" if variant == "Ignore" else "Restore"
        is_fenced = self._is_fenced != (variant == "fencing")
        self._apply(site, {"kind": "Secret", "metadata": {"name": RECORD_KEYS}})
        self._apply(site, manifest(written_for, role, existing_backups, is_fenced=is_fenced))
        self.run(ticks)

    def apply_companions(self, name: str) -> None:
        """Apply the FaunaDatabase, the schedule and the backups, as far as they are missing."""
        for (kind, each), spec in COMPANIONS.items():
            applied = {"apiVersion": names.API_VERSION, "kind": kind, "spec": spec}
            self._apply(self._site(name), {**applied, "metadata": {"name": each}})
        self.run()

    def apply_again(self, name: str, position: int) -> None:
        """Apply an earlier manifest with its code, after deleting a request of the same name."""
        if self._applied:
            site, found = self._site(name), self._applied[-1 - position % len(self._applied)]
            if found["kind"] != names.KIND:
                self.delete_object(site, found["kind"], found["metadata"]["name"])
            elif site.cluster is None:
                self._prepare_creation(site, _own_store(found))
            self._apply(site, found)
            self.run()

    def create_again(self, name: str, lost: str, owner: str, role: str, variant: str = "") -> None:
        """Delete the "cluster", also its "volumes", or the whole "namespace", and apply it."""
        site = self._site(name)
        self.delete(site.name, names.KIND, 0)
        if lost != "cluster":
            self.lose_volumes(site.name, 0)
        if lost == "namespace":
            self.delete(site.name, KIND, 0)
            site.objects.clear()
        self.apply(site.name, owner, role, variant)

    def move_store(self, name: str, number: int, how: str = "edit", wait: int | str = -1) -> None:
        """Change to one of a site's buckets, and wait some ticks or until the "marking" begins.

        Either "edit" the FaunaObjectStore, or "refer" to another one, or to one that is "missing".
        """
        site = self._site(name)
        bucket, cluster = BUCKETS[site.name][number], site.cluster
        store = f"store-{bucket}"
        if how == "edit":
            store = _own_store(cluster) if cluster else site.name
        if how == "missing":
            self.delete_object(site, STORE_KIND, store)
        elif store != OTHER[site.name]:
            self._define_store(site, store, bucket)
        if cluster is not None and store != _own_store(cluster):
            backup = {**cluster["spec"]["backup"], "storeRef": {"name": store}}
            self._edit(site, cluster, {**cluster["spec"], "backup": backup})
        if isinstance(wait, int):
            self.run(wait)
        else:
            jobs = set(site.names_of("Job"))
            self.run(until=lambda: any("-moved-" in n for n in set(site.names_of("Job")) - jobs))

    def move_source(self, name: str, number: int, ticks: int = -1) -> None:
        """Point the FaunaObjectStore for the other site at one of that site's buckets."""
        site = self._site(name)
        self._define_store(site, OTHER[site.name], BUCKETS[OTHER[site.name]][number])
        self.run(ticks)

    def delete_store(self, name: str, owner: str, ticks: int = -1) -> None:
        """Delete the FaunaObjectStore for this site ("own"), the other one, or the "records"."""
        site = self._site(name)
        store = {"own": site.name, "other": OTHER[site.name]}.get(owner, owner)
        self.delete_object(site, STORE_KIND, store)
        self.run(ticks)

    def apply_stores(self, name: str, ticks: int = -1) -> None:
        """Apply the FaunaObjectStores as they were at first."""
        site = self._site(name)
        for each in SITES:
            self._define_store(site, each, each)
        self._apply(site, object_store("records", RECORD_STORE))
        self.run(ticks)

    # -- Commands ------------------------------------------------------------------------------

    def change_role(self, name: str, operation: str, mode: str = "wait", ticks: int = 0) -> None:
        """Create and confirm a request. After `ticks`, "withdraw" it or "leave" it running.

        With "forget", leave it unconfirmed instead.
        """
        site = self._site(name)
        request = f"change-{site.last_id}"
        fields: Manifest = {"token": self._tokens[-1]} if operation == "Promote" else {}
        if mode == "force" and operation in ("Demote", "Failover", "SetFencing"):
            fields["force"] = True
        site.request_change(request, operation, **fields)
        if mode == "forget":
            self.run()
            return
        self._confirm(site, KIND, request)
        if mode in ("withdraw", "leave"):
            self.run(ticks)
        else:
            self.run(until=lambda: site.change_status(request).get("phase") in TERMINAL_PHASES)
            self.run(6)
        if mode == "withdraw":
            self.delete_object(site, KIND, request)

    def confirm_late(self, name: str) -> None:
        """Confirm the requests that were left unconfirmed, whatever has happened since."""
        site = self._site(name)
        for each in site.names_of(KIND):
            if "confirm" not in site.objects[KIND, each]["spec"]:
                self._confirm(site, KIND, each)
        self.run()

    def switch_over(self, ticks: int = -1) -> None:
        """Follow the manual, and wait `ticks` for the old primary to follow. With 0, skip that."""
        old = self._site("primary").name
        self.change_role(old, "Demote")
        self.change_role(OTHER[old], "Promote")
        if ticks:
            self.apply(old, "own", "standby", ticks=ticks)

    def restore(self, name: str, point: str) -> None:
        """Restore the "oldest" or "newest" point, or the last of a "superseded" incarnation."""
        site = self._site(name)
        request, folder = (
            f"restore-{site.last_id}",
            site.stores[site.buckets[site.name]].folders.get(site.cluster_id),
        )
        found = folder.points if folder and point != "oldest" else []
        limit = site.current_incarnation() + (point == "newest")
        backup = max((n for n, each in enumerate(found) if each.incarnation < limit), default=0)
        source = {"storeRef": storage(site.name), "clusterID": site.cluster_id}
        site.request_restore({**source, "backupID": str(backup)}, request, safetyBackup=False)
        self._confirm(site, RESTORE, request)
        self.run()

    def confirm_start(self, name: str) -> None:
        """Give the consent that a new FaunaCluster asks for, if it asks."""
        if "consent" in (site := self._site(name)).status:
            self._confirm(site, names.KIND, NAME)
            self.run()

    def keep(self, name: str, ticks: int) -> None:
        """Set `keep` on the scheduled backups."""
        site = self._site(name)
        for each in site.names_of(BACKUP):
            live = site.objects[BACKUP, each]
            is_complete = live.get("status", {}).get("phase") == "Completed"
            if (
                is_complete
                and each.startswith("daily-")
                and not Backup.from_resource(live).is_deleting
            ):
                self._edit(site, live, {**live["spec"], "keep": True})
                self.ledger.kept_backups.add(_stored_as(live))
        self.run(ticks)

    def delete(self, name: str, kind: str, ticks: int = -1) -> None:
        """Delete the objects of a kind, "all" that a clean-up could reach, or the "status"."""
        site = self._site(name)
        if kind == "status" and site.cluster is not None:
            site._bump_version(site.cluster).pop("status", None)
        for each in (SCHEDULE, BACKUP, DATABASE, "Job", POD) if kind == "all" else (kind,):
            for found in site.names_of(each):
                self.delete_object(site, each, found)
        self.run(ticks)

    # -- Faults --------------------------------------------------------------------------------

    def lose_volumes(self, name: str, ticks: int = -1) -> None:
        site = self._site(name)
        self.ledger.account(site).has_lost_volumes = True
        for kind in (POD, PVC):
            self.delete(site.name, kind, 0)
        self.run(ticks)

    def revert_volume(self, name: str) -> None:
        """Put back a snapshot from before the latest demotion, once that has been reported."""
        site = self._site(name)
        members = site.serving
        if members and members.snapshot[1].role.is_primary and site.standby_since_us():
            (data, members.record), members.pod_uid = members.snapshot, ""
            members.store(data)
            self.ledger.check(site, self.sites[OTHER[site.name]])  # before the operator reacts
            self.run()

    def lose_record(self) -> None:
        self.sites[EAST].records.records.clear()
        self.run()

    def stop(self, name: str, part: str) -> None:
        """Stop a site's "store", its "operator", its access to the "record", or the "site"."""
        site = self._site(name)
        self._stopped.add((site.name, part))
        for bucket in BUCKETS[site.name]:
            site.stores[bucket].is_up &= part != "store"
        site.reaches_records &= part != "record"

    def disturb(self, name: str, writes: int) -> None:
        """Let the operator crash after some writes, or with 0, lose the next response."""
        faults = self._site(name).faults
        faults.crash_after, faults.lose_response = writes or -1, not writes

    def resume(self, after_s: int) -> None:
        """Start everything that has stopped, after a pause."""
        for site in self.sites.values():
            site.seconds += after_s
            site.reaches_records = True
            for store in site.stores.values():
                store.is_up = True
        self._stopped.clear()
        self.run()

    # -- Running and judging -------------------------------------------------------------------

    def run(self, ticks: int = -1, until: Callable[[], object] = bool) -> None:
        """Tick until the operators are idle, or at most `ticks` times unless that is -1.

        An operator that is idle runs less often than a busy one.
        """
        idle_count = 0
        busy = set(SITES)
        for count in range(TICKS_MAX if ticks < 0 else ticks):
            before = {name: len(site.log) for name, site in self.sites.items()}
            due = busy if busy and count % (2 * IDLE_TICKS) else set(SITES)
            self._runner.run(self._tick(IDLE_TICK_S if idle_count else TICK_S, due))
            busy = {name for name, site in self.sites.items() if len(site.log) > before[name]}
            idle_count = 0 if busy else idle_count + 1
            if until():
                return
            if idle_count == IDLE_TICKS:
                self._check_idle_sites()
                return

    def finish(self) -> None:
        """End the faults, and check that the users can get exactly one writable cluster."""
        self.resume(0)
        for name, site in self.sites.items():
            site.faults = type(site.faults)()
            role = "primary" if self.ledger.account(site).is_primary else "standby"
            self.apply_stores(name, 0)
            self.apply(name, "own", role, ticks=0)
        self.resume(3_600)
        self.run()
        serving = {name: members for name, site in self.sites.items() if (members := site.serving)}
        for name, site in self.sites.items():
            account = self.ledger.account(site)
            assert name in serving or account.has_lost_volumes, f"stuck: {name} is {site.status}"
            requests = [site.change_status(each) for each in site.names_of(KIND)]
            unfinished = [each for each in requests if each.get("phase") not in TERMINAL_PHASES]
            assert name not in serving or not unfinished, f"stuck: {unfinished}"
        primaries = [name for name, members in serving.items() if members.is_primary]
        if len(primaries) == len(SITES):
            self.change_role(primaries.pop(), "Demote", "force")
        if primaries and not self.sites[primaries[0]].is_writable:
            self.change_role(primaries[0], "SetFencing", "force")
        elif serving and not primaries:
            self.change_role([*serving][-1], "Failover", "force")
        self.run()
        writable = sum(site.is_writable for site in self.sites.values())
        assert bool(serving) == writable, f"stuck: {writable} clusters are writable"

    async def _tick(self, seconds: int, due: set[str]) -> None:
        for site in self.sites.values():
            site.seconds += seconds
        for name, site in self.sites.items():
            if (name, "site") in self._stopped:
                continue
            try:
                if name in due and (name, "operator") not in self._stopped:
                    await self._operators[name].reconcile()
            except Crash:
                self._operators[name] = SiteOperator(site)
                site.follow_operator()
            site.run_kubelets()
            self.ledger.check(site, self.sites[OTHER[name]])
            token = site.status.get("standby", {}).get("demotionToken")
            self._tokens += [token] if token and token not in self._tokens else []

    def _check_idle_sites(self) -> None:
        """Check the two invariants that hold only once the operators and members have reacted."""
        for name, site in self.sites.items():
            if (name, "site") in self._stopped:
                continue
            members, is_watched = site.serving, (name, "operator") not in self._stopped
            self.ledger.account(site).has_settled |= is_watched and members is not None
            if is_watched and find_condition(site.status, ConditionType.READY, "True"):
                follows = members and not members.is_primary and site.source
                assert site.is_writable or follows, f"readiness: {name} is Ready"
            if members and members.is_writable and members.link and site.reaches_records:
                found = site.records.get(members.fencing.tenure.group).record
                assert not found or found.epoch <= members.role.epoch, f"fence: {name} still writes"

    # -- kubectl -------------------------------------------------------------------------------

    def _site(self, name: str) -> Site:
        if name in SITES:
            return self.sites[name]
        by_role = sorted(
            self.sites.values(), key=lambda site: not self.ledger.account(site).is_primary
        )
        return by_role[name == "standby"]

    def _apply(self, site: Site, applied: Manifest) -> None:
        live = site.objects.get((applied["kind"], applied["metadata"]["name"]))
        if live is None:
            site.put(applied)
        elif applied["kind"] in (names.KIND, STORE_KIND) and live["spec"] != applied["spec"]:
            self._edit(site, live, applied["spec"])

    def _define_store(self, site: Site, name: str, bucket: str) -> None:
        self._apply(site, object_store(name, {"s3": {"bucket": bucket}}))
        site.buckets[name] = bucket

    def _prepare_creation(self, site: Site, store: str) -> None:
        """Give a namespace without any FaunaObjectStore the first ones, as Git would."""
        if not site.names_of(STORE_KIND):
            self.apply_stores(site.name, 0)
        self.ledger.record_creation(site, site.buckets.get(store, site.name))

    def _edit(self, site: Site, live: Manifest, spec: Manifest) -> None:
        live["spec"] = copy.deepcopy(spec)
        site._bump_version(live)["metadata"]["generation"] += 1

    def _confirm(self, site: Site, kind: str, name: str) -> None:
        """Wait for an object's consent and give it, unless the object fails or nothing happens."""

        def status() -> Manifest:
            found: Manifest = site.objects.get((kind, name), {}).get("status", {})
            return found

        self.run(until=lambda: "consent" in status() or status().get("phase") == "Failed")
        if "consent" in status():
            self.give_consent(site, kind, name)

    def give_consent(self, site: Site, kind: str, name: str, **fields: str) -> None:
        """Confirm the consent that an object offers, and set other `fields` of its spec."""
        live, source = site.objects[kind, name], site.stored_source()
        offer = live["status"]["consent"]
        self._edit(site, live, {**live["spec"], "confirm": offer["code"], **fields})
        stored = source.points[-1].data if source else None
        consent = Consent(offer, live["spec"].get("force", False), stored, _named_source(site))
        self.ledger.account(site).consents[offer["code"]] = consent
        kept = {key: copy.deepcopy(live[key]) for key in ("apiVersion", "kind", "spec")}
        self._applied.append({**kept, "metadata": {"name": name}})

    def delete_object(self, site: Site, kind: str, name: str) -> None:
        """Delete an object as a user does, and record what that requests or withdraws."""
        live, account = site.objects.get((kind, name)), self.ledger.account(site)
        if live is None or "deletionTimestamp" in live["metadata"]:
            return
        status, spec = live.get("status", {}), live.get("spec", {})
        if kind == KIND and status.get("phase") in ("AwaitingConsent", "Preparing"):
            account.consents.pop(status["consent"]["code"], None)
        elif kind == DATABASE and account.is_primary:
            account.may_drop_until = site.now() + DROP_S_MAX
        elif kind == BACKUP and _would_lose_keep(live):
            return
        elif kind == BACKUP and spec.get("deletionPolicy") == "Delete" and "backupID" in status:
            self.ledger.unwanted_backups.add(_stored_as(live))
        site.remove(kind, name)
        if kind == names.KIND:
            site.follow_operator()


def _own_store(cluster: Manifest) -> str:
    return str(cluster["spec"]["backup"]["storeRef"]["name"])


def _named_source(site: Site) -> Data | None:
    """Return the other site's data in the store that the manifest names as the source."""
    source = (site.cluster or {}).get("spec", {}).get("standby", {}).get("source")
    if referenced_name(source, "storeRef") != (other := OTHER[site.name]):
        return None
    folders = site.stores[site.buckets[other]].of(other)
    return folders[-1].points[-1].data if folders else None


def _stored_as(backup: Manifest) -> str:
    return "{clusterID}/{backupID}".format_map(backup["status"])


def _would_lose_keep(backup: Manifest) -> bool:
    """Stand for the chart's admission policy."""
    is_held = FINALIZER in backup["metadata"].get("finalizers", ())
    is_stored = backup.get("status", {}).get("keepMarker") == STORED
    return bool(backup["spec"].get("keep")) and not (is_held or is_stored)
