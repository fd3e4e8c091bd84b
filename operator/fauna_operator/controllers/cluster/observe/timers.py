"""In-memory timers that measure how long a state of one cluster has lasted.

Some rules act only after a state has persisted, for example after a member has been unreachable for
`spec.selfHealing.unreachableAfter`. The timers use the monotonic clock of the operator process and
start from zero when it restarts.

Only observed time counts. After a gap in the observations (the operator, the API server or the
leader was unavailable) the affected timers restart, because the state may have changed meanwhile.
"""

from collections.abc import Collection
from typing import Any

import msgspec

from fauna_operator.controllers.cluster.role import replay_report
from fauna_operator.model import Observed, Watermark
from fauna_operator.model.enums import RestorePhase
from fauna_operator.model.observed import CallResponse

GAP_S_MAX = 30.0  # a longer gap between two observations restarts the timers
GAP_STATES = ("archive_gap", "segment_damaged")  # of a replayer


class Timers:
    """The durations, watermarks and call responses that carry over between reconciles."""

    def __init__(self) -> None:
        # For each learner: its match index, and the time at which it last made progress.
        self._learner_match: dict[int, tuple[int, float]] = {}
        self._leader_seen_at: float | None = None
        self._outage_began_at: dict[str, float] = {}  # by timer name
        self._observed_at: float | None = None
        self._running: set[str] = set()  # the UIDs of the pods that were not being deleted
        self._running_at = 0.0
        self._started_at: dict[str, dict[Any, float]] = {}  # by timer name, then by key
        self._watermarks: dict[int, Watermark] = {}
        self._call: tuple[CallResponse, float] | None = None  # with its time

    def record_call(self, response: CallResponse, now_s: float) -> None:
        """Record the outcome of a `CallLeader`."""
        self._call = response, now_s

    def update(self, observed: Observed, now_s: float) -> Observed:
        """Advance the timers to `now_s` and return `observed` with its durations filled in."""
        if self._observed_at is None or now_s - self._observed_at > GAP_S_MAX:
            self._started_at.clear()
        else:
            self._discount_catching_up(observed, now_s - self._observed_at)
        self._observed_at = now_s
        self._track_leader(observed, now_s)
        inventory = observed.inventory
        nodes = inventory.nodes or ()
        node_gone = {
            pvc.member_id
            for pvc in inventory.pvcs
            if inventory.knows_nodes and pvc.is_pinned_outside(nodes)
        }
        used = {pod.node for pod in (*inventory.pods, *inventory.predecessor_pods) if pod.node}
        missing = used - {node.name for node in nodes} if inventory.knows_nodes else set()
        ready = {pod.uid for pod in inventory.pods if pod.ready and not pod.deleting}
        unready = {pod.uid for pod in inventory.pods} - ready
        is_fencing = any(r.status.phase == RestorePhase.FENCING for r in observed.restore_requests)
        running = {pod.uid for pod in inventory.pods if not pod.deleting}
        if self._running - running:  # A restore has stopped a pod since the last observation.
            self._outage_began_at["fencing"] = self._running_at
        self._running, self._running_at = running, now_s
        return msgspec.structs.replace(
            observed,
            learner_stalled_s={
                member_id: now_s - since for member_id, (_, since) in self._learner_match.items()
            },
            no_contact_s=self._durations("no_contact", self._without_contact(observed), now_s),
            node_gone_s=self._durations("node_gone", node_gone, now_s),
            node_missing_s=self._durations("node_missing", missing, now_s),
            ready_s=self._durations("ready", ready, now_s),
            unready_s=self._durations("unready", unready, now_s),
            since_leader_s=None if self._leader_seen_at is None else now_s - self._leader_seen_at,
            unconfirmed_s=self._outage_s("leader", now_s, lasts=observed.leader is None),
            leaderless_s=self._leaderless_s(observed, now_s),
            podless_s=self._podless_s(observed, now_s),
            fencing_s=self._outage_s("fencing", now_s, lasts=is_fencing) or 0.0,
            watermarks=self._advance_watermarks(observed),
            replay_gap_s=self._replay_gap_s(observed, now_s),
            call_response=self._call_response(now_s),
        )

    def _replay_gap_s(self, observed: Observed, now_s: float) -> float:
        report = replay_report(observed)
        has_gap = report and report.state in GAP_STATES and report.has_later_backup
        return self._durations("replay_gap", ("",) if has_gap else (), now_s).get("", 0.0)

    def _call_response(self, now_s: float) -> CallResponse | None:
        if self._call is None:
            return None
        response, at_s = self._call
        return msgspec.structs.replace(response, age_s=now_s - at_s)

    def _discount_catching_up(self, observed: Observed, elapsed_s: float) -> None:
        """Pause the unready timer of each member that is behind, so that it is never overdue.

        The timer is not reset, because a member that keeps crashing is behind after every start.
        """
        started_at = self._started_at.get("unready", {})
        for pod in observed.inventory.pods:
            response = observed.responses.get(pod.member_id)
            if response is not None and response.is_behind and pod.uid in started_at:
                started_at[pod.uid] += elapsed_s

    def _outage_s(self, timer: str, now_s: float, *, lasts: bool) -> float | None:
        """A gap does not restart such a timer, because it delays the report of an outage."""
        if not lasts:
            self._outage_began_at.pop(timer, None)
            return None
        return now_s - self._outage_began_at.setdefault(timer, now_s)

    def _leaderless_s(self, observed: Observed, now_s: float) -> float:
        has_leader = any(response.role == "leader" for response in observed.responses.values())
        return self._durations("leaderless", () if has_leader else ("",), now_s).get("", 0.0)

    def _podless_s(self, observed: Observed, now_s: float) -> float:
        has_pod = any(not pod.deleting for pod in observed.inventory.pods)
        has_job = any(job.state == "Running" and job.problem is None for job in observed.jobs)
        return self._durations("podless", () if has_pod or has_job else ("",), now_s).get("", 0.0)

    def _advance_watermarks(self, observed: Observed) -> dict[int, Watermark]:
        """Return each member's highest watermark, whether observed now or earlier."""
        for member_id, watermark in observed.watermarks.items():
            previous = self._watermarks.get(member_id)
            if previous is None or previous.position < watermark.position:
                self._watermarks[member_id] = watermark
        configuration = observed.configuration
        if configuration is not None:  # a removed member holds no data that could be lost
            members = {peer.id for peer in configuration.members}
            self._watermarks = {
                member_id: watermark
                for member_id, watermark in self._watermarks.items()
                if member_id in members
            }
        return dict(self._watermarks)

    def _track_leader(self, observed: Observed, now_s: float) -> None:
        """Record that a leader responded, and which learners have made progress."""
        leader = observed.leader
        configuration = observed.configuration
        if leader is None or configuration is None:
            return
        if self._leader_seen_at is None or now_s - self._leader_seen_at > GAP_S_MAX:
            self._started_at.pop("no_contact", None)
        self._leader_seen_at = now_s
        previous = self._learner_match
        self._learner_match = {}
        for peer in configuration.learners:
            progress = observed.progress(peer.id)
            match, since = previous.get(peer.id, (-1, now_s))
            advanced = (
                progress is None
                or progress.caught_up
                or progress.receiving_snapshot
                or progress.match != match
            )
            self._learner_match[peer.id] = (
                progress.match if progress else 0,
                now_s if advanced else since,
            )

    def _without_contact(self, observed: Observed) -> set[int]:
        """Return the members that the leader cannot reach; without a leader, the previous set."""
        leader = observed.leader
        if leader is None:
            return set(self._started_at.get("no_contact", ()))
        return set(leader.missing_member_ids)

    def _durations[Subject](
        self, timer: str, active: Collection[Subject], now_s: float
    ) -> dict[Subject, float]:
        """Return how long each key has been continuously in `active`, and reset all other keys."""
        previous = self._started_at.get(timer, {})
        self._started_at[timer] = {key: previous.get(key, now_s) for key in active}
        return {key: now_s - since for key, since in self._started_at[timer].items()}
