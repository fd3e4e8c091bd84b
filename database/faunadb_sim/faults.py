"""Fault injection for links, disks, processes, machines, clocks and cluster membership.

Each kind of fault occurs at the rate that the seed's options specify. `stop` ends the injection and
repairs the links, disks and processes.

Note: no system can survive the loss of durable data on a quorum, so no fault causes that. Only one
member at a time may lose its volume or have corrupt files, until it has been replaced.
"""

import errno
import os
from collections.abc import Callable, Iterable
from functools import partial

from faunadb.disk.space import last_reserve_bytes
from faunadb.node.call import Call
from faunadb.raft.entries import Configuration, MemberId, Peer
from faunadb.raft.events import ChangeOp, ChangeRequested, ChangeResult, Role
from faunadb_sim.clients import ADD_ITEM_INDEX, DROP_ITEM_INDEX, WRITE_ITEM, make_query
from faunadb_sim.disk import DISK_BYTES, PowerLoss
from faunadb_sim.host import Host
from faunadb_sim.network import Network
from faunadb_sim.options import Options
from faunadb_sim.scheduler import US_PER_MS, US_PER_S, Scheduler

OPERATIONS_AHEAD_MAX = 30  # a planned disk fault occurs within this many operations
MEMBERS_MAX = 6
HOSTS_MAX = 12  # removed members keep running, unaware of their removal
MIB = 1024 * 1024
SMALL_VOLUME_ROOM_BYTES = 500_000
CORRUPTIBLE_PATHS = ("IDENTITY", "wal/", "state-")
SCHEMA_CHANGES = (
    'Register.definition.update({ indexes: { byNumber: { terms: [{ field: ".number" }] } } })',
    "Register.definition.update({ indexes: { byNumber: null } })",
    'Collection.create({ name: "Other", indexes: { byX: { terms: [{ field: ".x" }] } } })',
    'Collection.byName("Other")?.delete()',
)
HANG_US = 3600 * US_PER_S
SHORT_RESTART_US = 20 * US_PER_MS
# Far beyond the step that cluster time takes at once. If all machines reboot meanwhile, the cluster
# follows the leap, so it must stay within the window of the clients' request IDs.
LEAP_US = 50 * US_PER_S


class FaultInjector:
    """Injects faults from `start` until `stop`. `add` creates a host with an empty member."""

    def __init__(
        self,
        scheduler: Scheduler,
        options: Options,
        network: Network,
        hosts: dict[MemberId, Host],
        add: Callable[[], Host],
    ) -> None:
        self._scheduler, self._options, self._network, self._hosts = (
            scheduler,
            options,
            network,
            hosts,
        )
        self._add = add
        self._is_stopped = False

    def start(self) -> None:
        """Schedule every kind of fault that this seed enables."""
        options = self._options
        self._network.is_reliable = False
        for rate, fault in (
            (options.partitions, self._partition),
            (options.clogs, self._clog),
            (options.narrow_links, lambda: self._network.narrow(self._pick_host().id)),
            (options.stalls, self._stall),
            (options.slow_disks, self._slow_disk),
            (options.disk_errors, self._disk_error),
            (options.power_at_operation, self._power_at_operation),
            (options.power_losses, self._power_loss),
            (options.kills, self._kill),
            (options.clean_stops, self._clean_stop),
            (options.pauses, self._pause),
            (options.blackouts, self._blackout),
            (options.changes, self._change_membership),
            (options.transfers, self._transfer_leadership),
            (options.full_disks, self._fill_disk),
            (options.small_volumes, self._shrink_volume),
            (options.compactions, self._request_compaction),
            (options.bit_rot, self._corrupt_file),
            (options.lost_volumes, self._lose_volume),
            (options.schema_changes, self._change_schema),
            (
                options.index_builds,
                lambda: _rebuild_index(self._scheduler, self._pick_host(), options.items),
            ),
            (options.clock_leaps, self._leap_clocks),
        ):
            if rate:
                self._repeat(rate, fault)
        if options.skew_s and options.voters > 1:  # a sole voter's clock defines cluster time
            self._skewed_host = self._pick_host()
            # An earlier phase may have skewed another clock, and a majority must stay correct.
            for host in self._hosts.values():
                if host is not self._skewed_host:
                    host.clock.skew_us = 0
            self._toggle_clock_skew()
            if options.clock_jumps:
                self._repeat(options.clock_jumps, self._toggle_clock_skew)

    def _toggle_clock_skew(self) -> None:
        """Switch the chosen host's clock between the skewed and the true time."""
        clock = self._skewed_host.clock
        clock.skew_us = 0 if clock.skew_us else int(self._options.skew_s * US_PER_S)
        state = f"skew {self._options.skew_s:+.0f} s" if clock.skew_us else "corrected"
        self._scheduler.record_fault(f"clock {state}", f"m{self._skewed_host.id}")

    def _leap_clocks(self) -> None:
        """Temporarily move a majority of the wall clocks, or all of them, forward or back."""
        rng, hosts = self._scheduler.rng, list(self._hosts.values())
        hosts = rng.sample(hosts, rng.randint(len(hosts) // 2 + 1, len(hosts)))
        leap_us = rng.choice([LEAP_US, LEAP_US, -LEAP_US])
        self._scheduler.record_fault(
            f"clocks leap {leap_us // US_PER_S:+} s", f"{sorted(host.id for host in hosts)}"
        )

        def set_clocks(to_us: int) -> None:
            for host in hosts:
                host.clock.leap_us = to_us

        set_clocks(leap_us)
        for_us = self._scheduler.uniform_us(500 * US_PER_MS, 4 * US_PER_S)
        self._scheduler.after(for_us, "clocks corrected", lambda: set_clocks(0))

    def stop(self) -> None:
        """Stop injecting faults and repair all links, disks and processes. Clock skew remains."""
        self._is_stopped = True
        self._network.is_reliable = True
        self._network.partitioned.clear()
        for host in self._hosts.values():
            self._network.limit_bandwidth(host.id, 0)
            host.clock.leap_us = 0
            host.disk.plan = None
            host.disk.capacity_bytes = DISK_BYTES
            host.stalled_until_us = host.slow_until_us = 0
            host.paused_until_us = min(host.paused_until_us, self._scheduler.now_us)
            host.start()

    def _repeat(self, rate: float, fault: Callable[[], None]) -> None:
        def inject() -> None:
            if not self._is_stopped:
                fault()
                self._repeat(rate, fault)

        wait_us = int(self._scheduler.rng.expovariate(rate) * US_PER_S)
        self._scheduler.after(wait_us, "fault", inject)

    def _pick_host(self) -> Host:
        """Pick a random host, with a bias toward the leader, where faults have the most effect."""
        hosts = list(self._hosts.values())
        leaders = [h for h in hosts if h.process and h.member.core.role is Role.LEADER]
        if leaders and self._scheduler.occurs(0.3):
            hosts = leaders
        return hosts[self._scheduler.rng.randrange(len(hosts))]

    # ------------------------------------------------------------ links

    def _partition(self) -> None:
        """Temporarily partition a member from some of the others, in one or both directions."""
        isolated = self._pick_host().id
        both_ways = self._scheduler.occurs(0.5)
        outward = self._scheduler.occurs(0.5)
        pairs: set[tuple[MemberId, MemberId]] = set()
        for other in self._hosts:
            if other != isolated and self._scheduler.occurs(0.7):
                pairs |= {(isolated, other)} if both_ways or outward else set()
                pairs |= {(other, isolated)} if both_ways or not outward else set()
        if not pairs:
            return
        self._scheduler.record_fault(
            "two-way partition" if both_ways else "one-way partition", f"{sorted(pairs)}"
        )
        self._network.partitioned |= pairs
        heal_us = self._scheduler.uniform_us(50 * US_PER_MS, 3 * US_PER_S)

        def heal() -> None:
            if pairs & self._network.partitioned:
                self._scheduler.record(f"links heal {sorted(pairs)}")
            self._network.partitioned -= pairs

        self._scheduler.after(heal_us, "heal", heal)

    def _clog(self) -> None:
        sender, to = self._pick_host().id, self._pick_host().id
        if sender != to:
            for_us = self._scheduler.uniform_us(50 * US_PER_MS, 2 * US_PER_S)
            self._scheduler.record_fault("clog", f"{sender}>{to} {for_us} us")
            self._network.clog(sender, to, for_us)

    # ------------------------------------------------------------ disks

    def _stall(self) -> None:
        host = self._pick_host()
        for_us = self._scheduler.uniform_us(100 * US_PER_MS, 3 * US_PER_S)
        host.stalled_until_us = self._scheduler.now_us + for_us
        self._scheduler.record_fault("disk stall", f"m{host.id} {for_us} us")

    def _slow_disk(self) -> None:
        host = self._pick_host()
        host.slow_until_us = self._scheduler.now_us + self._scheduler.uniform_us(
            US_PER_S, 3 * US_PER_S
        )
        self._scheduler.record_fault("slow disk", f"m{host.id}")

    def _disk_error(self) -> None:
        host = self._pick_host()
        operation = "pwrite" if self._scheduler.occurs(0.5) else "fdatasync"
        self._plan(host, OSError(errno.EIO, os.strerror(errno.EIO)), operation)

    def _power_at_operation(self) -> None:
        self._plan(self._pick_host(), PowerLoss(), "")

    def _plan(self, host: Host, error: BaseException, kind: str) -> None:
        """Make an upcoming disk operation of type `kind` ("" for any) raise `error`."""
        remaining = self._scheduler.rng.randrange(OPERATIONS_AHEAD_MAX)
        name = "power loss during I/O" if isinstance(error, PowerLoss) else f"EIO on {kind}"

        def plan(_: int, operation: str, path: str) -> None:
            nonlocal remaining
            if kind in {"", operation}:
                remaining -= 1
                if remaining < 0:
                    host.disk.plan = None
                    self._scheduler.record_fault(name, f"m{host.id} {operation} {path}")
                    self._restart_later(host)
                    raise error

        host.disk.plan = plan

    def _fill_disk(self) -> None:
        """Temporarily leave a member's disk with little or no free space."""
        host = self._pick_host()
        disk, rng = host.disk, self._scheduler.rng
        free_bytes = rng.choice([0, rng.randrange(100_000), 20 * MIB, 60 * MIB, 200 * MIB])
        disk.capacity_bytes = DISK_BYTES
        disk.capacity_bytes += free_bytes - disk.free_bytes()
        self._scheduler.record_fault(
            "full disk" if free_bytes < MIB else "low disk space", f"m{host.id} {free_bytes} bytes"
        )

        def free_space() -> None:
            disk.capacity_bytes = DISK_BYTES
            self._restart_later(host)

        self._scheduler.after(
            self._scheduler.uniform_us(100 * US_PER_MS, 3 * US_PER_S), "space", free_space
        )

    def _shrink_volume(self) -> None:
        """Make a volume so small that the member must get space back, or refuse writes."""
        host = self._pick_host()
        disk = host.disk
        free_bytes = last_reserve_bytes(0) + self._scheduler.rng.randrange(SMALL_VOLUME_ROOM_BYTES)
        disk.capacity_bytes = DISK_BYTES
        disk.capacity_bytes += free_bytes - disk.free_bytes()
        self._scheduler.record_fault("small volume", f"m{host.id} {disk.capacity_bytes} bytes")

    def _request_compaction(self) -> None:
        """Compact a state, or replace it from the leader as if its copy did not fit."""
        host = self._pick_host()
        if self._scheduler.now_us % 2 and (voter := self._pick_expendable_voter()) and voter.is_up:
            self._scheduler.record_fault("discard requested", f"m{voter.id}")
            voter.may_lack_state = True
            voter.snapshots.request_discard()
        elif host.process is not None:
            self._scheduler.record_fault("compaction requested", f"m{host.id}")
            host.process.snapshots.request_compaction()

    def _corrupt_file(self) -> None:
        """Kill a member, flip a bit in one of its files, and restart it.

        The newest WAL segment is hit near its end, and only if its last write has been confirmed.
        Until then, damage to that write is indistinguishable from a torn write.
        """
        host = self._pick_expendable_voter()
        if host is None:
            return
        end = host.process.log.confirmed_end if host.process is not None else None
        host.kill()
        rng, part = self._scheduler.rng, self._scheduler.rng.choice(CORRUPTIBLE_PATHS)
        segments = [path for path in host.disk.paths("wal/") if path != "wal/spare.wal"]
        paths = [path for path in host.disk.paths(part) if path not in segments[-1:]]
        if end is not None and rng.random() < 0.5:
            path = [path for path in segments if not path.endswith(".tmp")][-1]
            host.is_corrupted = True
            host.disk.flip_bit(path, rng.randrange(max(0, end - 2048), end), rng.randrange(8))
            self._scheduler.record_fault("bit rot", f"m{host.id} the end of {path}")
        elif part == "state-":
            host.may_lack_state = True
            for state in host.disk.states.values():
                state.is_damaged = rng.random() < 0.7  # otherwise the damage was in memory
            host.has_found_damage = True
            self._scheduler.record_fault("damaged state", f"m{host.id}")
        elif paths:
            path = rng.choice(paths)
            host.is_corrupted = True
            host.disk.flip_bit(path, rng.randrange(host.disk.size(path)), rng.randrange(8))
            self._scheduler.record_fault("bit rot", f"m{host.id} {path}")
        host.start()

    def _lose_volume(self) -> None:
        host = self._pick_expendable_voter()
        if host is not None:
            self._scheduler.record_fault("lost volume", f"m{host.id}")
            host.lose_volume()
            self._restart_later(host)

    def _pick_expendable_voter(self) -> Host | None:
        """Pick a voter that may lose its data. No other member may be damaged and unreplaced."""
        known = [
            h.member.core.committed_configuration.value for h in self._hosts.values() if h.is_up
        ]
        if not known:
            return None
        voters = max(known, key=lambda configuration: configuration.highest_member_id).voters
        damaged = {
            host.id
            for host in self._hosts.values()
            if (host.is_lost or host.is_corrupted or host.may_lack_state)
            and not _is_replaced(host.id, known)
        }
        candidates = [
            self._hosts[peer.id]
            for peer in voters
            if peer.id in self._hosts and damaged <= {peer.id} and not self._hosts[peer.id].is_lost
        ]
        return self._scheduler.rng.choice(candidates) if candidates and len(voters) > 2 else None

    # ------------------------------------------------------------ processes

    def _power_loss(self) -> None:
        host = self._pick_host()
        if host.is_up:
            self._scheduler.record_fault("power loss", f"m{host.id}")
            host.lose_power()
            self._restart_later(host)

    def _kill(self) -> None:
        host = self._pick_host()
        if host.is_up:
            self._scheduler.record_fault("kill", f"m{host.id}")
            host.kill()
            self._restart_later(host)

    def _clean_stop(self) -> None:
        host = self._pick_host()
        if host.is_up:
            self._scheduler.record_fault("clean stop", f"m{host.id}")
            host.do(host.member.transfer_leadership)
            host.later(300 * US_PER_MS, "stop", lambda: self._stopped(host))

    def _stopped(self, host: Host) -> None:
        host.stop_cleanly()
        self._restart_later(host)

    def _pause(self) -> None:
        host = self._pick_host()
        for_us = self._scheduler.uniform_us(50 * US_PER_MS, 3 * US_PER_S)
        host.paused_until_us = max(host.paused_until_us, self._scheduler.now_us + for_us)
        self._scheduler.record_fault("pause", f"m{host.id} {for_us} us")

    def _blackout(self) -> None:
        self._scheduler.record_fault("all lose power")
        for host in self._hosts.values():
            host.lose_power()
            self._restart_later(host)

    def _restart_later(self, host: Host) -> None:
        short = self._options.short_restarts and self._scheduler.occurs(0.7)
        longest_us = SHORT_RESTART_US if short else 2 * US_PER_S
        self._scheduler.after(
            self._scheduler.uniform_us(0, longest_us), f"restart m{host.id}", host.start
        )

    # ------------------------------------------------------------ membership

    def _transfer_leadership(self) -> None:
        host = self._pick_host()
        if host.is_up:
            self._scheduler.record_fault("leadership transfer", f"from m{host.id}")
            host.do(host.member.transfer_leadership)

    def _change_membership(self) -> None:
        """Request a random membership change from the leader, which may reject it."""
        leaders = [
            host
            for host in self._hosts.values()
            if host.process is not None and host.member.core.role is Role.LEADER
        ]
        if not leaders:
            return
        leader = leaders[-1]
        expected, configuration = leader.member.core.committed_configuration
        learners, voters = list(configuration.learners), list(configuration.voters)
        op, peer = self._pick_change(voters, learners)
        if peer is None:
            return
        outgoing = voters[self._scheduler.rng.randrange(len(voters))].id
        self._scheduler.record_fault(f"change {op.value}", f"m{peer.id}")

        def on_result(result: ChangeResult) -> None:
            self._scheduler.record(f"change {op.value} m{peer.id}: {result.error or 'done'}")

        leader.do(
            lambda: leader.member.change_membership(
                lambda token: ChangeRequested(token, op, peer, expected, outgoing), on_result
            )
        )

    def _change_schema(self) -> None:
        text = self._scheduler.rng.choice(SCHEMA_CHANGES)
        self._scheduler.record_fault("schema change", text)
        _submit(self._pick_host(), text)

    def _pick_change(
        self, voters: list[Peer], learners: list[Peer]
    ) -> tuple[ChangeOp, Peer | None]:
        if learners and self._scheduler.occurs(0.7):
            op = ChangeOp.SWAP if self._scheduler.occurs(0.4) else ChangeOp.PROMOTE
            return op, learners[0]
        can_add = len(voters) + len(learners) < MEMBERS_MAX and len(self._hosts) < HOSTS_MAX
        if can_add and self._scheduler.occurs(0.6):
            return ChangeOp.ADD_LEARNER, self._add().peer
        if len(voters) > 3:
            return ChangeOp.REMOVE, voters[self._scheduler.rng.randrange(len(voters))]
        return ChangeOp.REMOVE, None


class SlowHardware:
    """Lasting slow disks and long delays, from construction until `stop`.

    `progress_s` is the bound of the progress invariant. It allows for a few elections, each of
    which needs several syncs and round trips.
    """

    def __init__(
        self, scheduler: Scheduler, options: Options, network: Network, hosts: list[Host]
    ) -> None:
        self._scheduler, self._network, self._hosts = scheduler, network, hosts
        self.failed: Host | None = None
        self.progress_s = 10 + (30 * options.slow_sync_ms + 60 * options.slow_link_ms) / 1000
        if options.slow_sync_ms:
            count = min(len(hosts), scheduler.rng.randint(1, len(hosts) + 1))
            for host in scheduler.rng.sample(hosts, count):
                host.extra_sync_us = int(options.slow_sync_ms * US_PER_MS)
                scheduler.record_fault("lasting slow disk", f"m{host.id} {host.extra_sync_us} us")
        if options.slow_link_ms:
            network.set_extra_latency(int(options.slow_link_ms * US_PER_MS))
            scheduler.record_fault("long delays", f"{options.slow_link_ms:.0f} ms")

    def fail(self, leader: Host) -> None:
        """Kill the leader, or make its disk hang, until `stop`."""
        self.failed = leader
        if self._scheduler.occurs(0.5):
            self._scheduler.record_fault("slow cluster: leader dies", f"m{leader.id}")
            leader.destroy()
        else:
            self._scheduler.record_fault("slow cluster: disk hangs", f"m{leader.id}")
            leader.extra_sync_us = HANG_US

    def stop(self) -> None:
        """Restore the usual speeds, and restart the member that failed."""
        self._network.set_extra_latency(0)
        for host in self._hosts:
            host.extra_sync_us = 0
        if self.failed is not None:
            self.failed.destroy()
            self.failed.revive()


def _is_replaced(member: MemberId, known: Iterable[Configuration]) -> bool:
    """Return whether a committed configuration has removed `member`."""
    return any(c.highest_member_id >= member and c.peer(member) is None for c in known)


def _rebuild_index(scheduler: Scheduler, host: Host, items: int) -> None:
    """Start an index build, and keep writing to its collection while it probably runs."""
    scheduler.record_fault("index build", f"m{host.id}")
    _submit(host, DROP_ITEM_INDEX)
    scheduler.after(50 * US_PER_MS, "add index", partial(_submit, host, ADD_ITEM_INDEX))
    for after_ms in range(60, 360, 15):
        item = {"id": scheduler.rng.randrange(items), "n": scheduler.rng.randrange(1000)}
        write = partial(_submit, host, WRITE_ITEM, **item)
        scheduler.after(after_ms * US_PER_MS, "write item", write)


def _submit(host: Host, text: str, **arguments: int) -> None:
    if host.is_up:
        host.do(
            lambda: host.member.router.submit(Call(make_query(text, arguments), lambda _: None))
        )
