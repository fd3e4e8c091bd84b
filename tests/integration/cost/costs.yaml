# The work that one operation causes, summed over all threads and processes. test_costs.py fails if
# a count differs by more than 3 %. Update this file with `make costs REASON='...'`.
python: '3.11'
operations:
  read by ID:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 52359, bytecodes: 10509, syncs: 0.05, system_calls: 5.05}
    bytecodes_by_package: {api: 1800, cache: 241, disk: 341, errors: 1, fql: 2002, histogram: 90, model: 23, net: 10, node: 4217, other: 224, ports: 2, raft: 868, server: 74, state_machine: 13, store: 602}
  read by index:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 64232, bytecodes: 12456, syncs: 0.05, system_calls: 5.05}
    bytecodes_by_package: {api: 1800, cache: 241, disk: 524, errors: 1, fql: 2896, histogram: 91, model: 86, net: 10, node: 4280, other: 324, ports: 2, raft: 868, server: 74, state_machine: 13, store: 1246}
  page with a projection:
    reason: Reads of indexes in blocks, declared aggregates and live queries
    counts: {allocated_bytes: 252801, bytecodes: 24921, syncs: 0.05, system_calls: 5.05}
    bytecodes_by_package: {api: 1800, cache: 261, disk: 2738, errors: 1, fql: 9369, histogram: 99, model: 178, net: 10, node: 5591, other: 358, ports: 2, raft: 868, server: 74, state_machine: 13, store: 3560}
  covered page:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 170255, bytecodes: 21717, syncs: 0.2, system_calls: 7.8}
    bytecodes_by_package: {api: 1804, cache: 268, disk: 894, errors: 5, fql: 8678, histogram: 138, model: 168, net: 14, node: 5525, other: 470, ports: 8, raft: 1300, server: 176, state_machine: 16, store: 2256}
  count within an index:
    reason: A block holds its keys and values in two lists. Filling them takes more bytecodes, but a scan takes less CPU time, because it no longer builds and splits a tuple for each pair. Distinct terms
      are counted without sorting.
    counts: {allocated_bytes: 269665, bytecodes: 24403, syncs: 0.2, system_calls: 7.8}
    bytecodes_by_package: {api: 1804, cache: 252, disk: 1223, errors: 5, fql: 4487, histogram: 136, model: 104, net: 14, node: 5727, other: 1045, ports: 8, raft: 1278, server: 176, state_machine: 16, store: 8131}
  distinct terms:
    reason: A block holds its keys and values in two lists. Filling them takes more bytecodes, but a scan takes less CPU time, because it no longer builds and splits a tuple for each pair. Distinct terms
      are counted without sorting.
    counts: {allocated_bytes: 181712, bytecodes: 26233, syncs: 0.2, system_calls: 7.8}
    bytecodes_by_package: {api: 1804, cache: 252, disk: 4150, errors: 5, fql: 7110, histogram: 138, model: 122, net: 14, node: 6653, other: 460, ports: 8, raft: 1278, server: 176, state_machine: 16, store: 4050}
  16 concurrent reads:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 39231, bytecodes: 7362, syncs: 0.025, system_calls: 2.587}
    bytecodes_by_package: {api: 1800, cache: 221, disk: 188, fql: 2002, histogram: 66, model: 20, net: 1, node: 2151, other: 210, raft: 120, server: 31, state_machine: 10, store: 541}
  scan with a filter:
    reason: A block holds its keys and values in two lists. Filling them takes more bytecodes, but a scan takes less CPU time, because it no longer builds and splits a tuple for each pair. Distinct terms
      are counted without sorting.
    counts: {allocated_bytes: 3784084, bytecodes: 242782, syncs: 1.0, system_calls: 65.0}
    bytecodes_by_package: {api: 1824, cache: 610, disk: 13028, errors: 36, fql: 107314, histogram: 400, model: 3249, net: 40, node: 30832, other: 6708, ports: 38, raft: 3660, server: 1255, state_machine: 230,
      store: 73559}
  scan with a sort:
    reason: A block holds its keys and values in two lists. Filling them takes more bytecodes, but a scan takes less CPU time, because it no longer builds and splits a tuple for each pair. Distinct terms
      are counted without sorting.
    counts: {allocated_bytes: 3480604, bytecodes: 172621, syncs: 1.0, system_calls: 64.0}
    bytecodes_by_package: {api: 1824, cache: 610, disk: 13712, errors: 36, fql: 52211, histogram: 390, model: 1320, net: 40, node: 25764, other: 5956, ports: 38, raft: 3660, server: 1255, state_machine: 230,
      store: 65575}
  scan of arrays and strings:
    reason: A block holds its keys and values in two lists. Filling them takes more bytecodes, but a scan takes less CPU time, because it no longer builds and splits a tuple for each pair. Distinct terms
      are counted without sorting.
    counts: {allocated_bytes: 4333730, bytecodes: 284034, syncs: 1.0, system_calls: 64.0}
    bytecodes_by_package: {api: 1824, cache: 610, disk: 12016, errors: 36, fql: 155306, histogram: 400, model: 2868, net: 40, node: 28698, other: 6733, ports: 38, raft: 3660, server: 1255, state_machine: 230,
      store: 70319}
  update:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 90627, bytecodes: 17507, syncs: 1.025, system_calls: 13.05}
    bytecodes_by_package: {api: 1800, cache: 241, disk: 1585, errors: 7, fql: 3122, histogram: 123, model: 75, net: 19, node: 6221, other: 224, ports: 59, raft: 1730, server: 169, state_machine: 4, store: 2127}
  transfer:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 120704, bytecodes: 22465, syncs: 1.025, system_calls: 13.05}
    bytecodes_by_package: {api: 1800, cache: 245, disk: 2074, errors: 7, fql: 5496, histogram: 125, model: 135, net: 19, node: 6509, other: 236, ports: 59, raft: 1730, server: 169, state_machine: 4, store: 3857}
  create:
    reason: Members store entries twice a second, check the size of the state file in each transaction and the versions that a write replaces, and poll for fencing and hash reports. A reconcile lists FaunaRoleChanges.
    counts: {allocated_bytes: 104773, bytecodes: 18324, syncs: 1.025, system_calls: 13.05}
    bytecodes_by_package: {api: 1800, cache: 264, disk: 1599, errors: 7, fql: 3188, histogram: 133, model: 110, net: 19, node: 6364, other: 233, ports: 59, raft: 1725, server: 167, state_machine: 4, store: 2652}
  16 concurrent creates:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 66745, bytecodes: 11485, syncs: 0.075, system_calls: 3.025}
    bytecodes_by_package: {api: 1800, cache: 221, disk: 284, fql: 2868, histogram: 69, model: 103, net: 2, node: 3233, other: 210, ports: 40, raft: 169, server: 36, state_machine: 3, store: 2447}
  read under a role predicate:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 55838, bytecodes: 11456, syncs: 0.05, system_calls: 5.05}
    bytecodes_by_package: {api: 1800, cache: 273, disk: 341, errors: 1, fql: 2823, histogram: 92, model: 107, net: 10, node: 4229, other: 224, ports: 2, raft: 868, server: 74, state_machine: 13, store: 598}
  scan under a role predicate:
    reason: A block holds its keys and values in two lists. Filling them takes more bytecodes, but a scan takes less CPU time, because it no longer builds and splits a tuple for each pair. Distinct terms
      are counted without sorting.
    counts: {allocated_bytes: 5457330, bytecodes: 446820, syncs: 1.0, system_calls: 64.0}
    bytecodes_by_package: {api: 1824, cache: 684, disk: 17676, errors: 36, fql: 279891, histogram: 394, model: 2683, net: 40, node: 36052, other: 6414, ports: 38, raft: 3660, server: 1255, state_machine: 230,
      store: 95942}
  idle second:
    reason: a member checks every 2 s that its log has not been deleted
    counts: {allocated_bytes: 578970, bytecodes: 72466, system_calls: 88.3}
    bytecodes_by_package: {api: 347, cache: 12, disk: 9677, errors: 133, histogram: 1213, net: 256, node: 36468, other: 5233, ports: 190, raft: 10751, server: 4218, state_machine: 77, store: 3890}
  'three members: read on a follower':
    reason: Members store entries twice a second, check the size of the state file in each transaction and the versions that a write replaces, and poll for fencing and hash reports. A reconcile lists FaunaRoleChanges.
    counts: {allocated_bytes: 1370502, bytecodes: 20568, syncs: 0.15, system_calls: 23.55}
    bytecodes_by_package: {api: 1800, cache: 261, disk: 495, errors: 1, fql: 2011, histogram: 171, model: 23, net: 2646, node: 8314, other: 385, ports: 4, raft: 3456, server: 311, state_machine: 15, store: 674}
  'three members: create on the leader':
    reason: Members store entries twice a second, check the size of the state file in each transaction and the versions that a write replaces, and poll for fencing and hash reports. A reconcile lists FaunaRoleChanges.
    counts: {allocated_bytes: 1375802, bytecodes: 37404, syncs: 3.075, system_calls: 46.15}
    bytecodes_by_package: {api: 1800, cache: 260, disk: 3481, errors: 7, fql: 3188, histogram: 275, model: 136, net: 3317, node: 12162, other: 377, ports: 135, raft: 8888, server: 716, state_machine: 6,
      store: 2655}
  'three members: create on a follower':
    reason: Members store entries twice a second, check the size of the state file in each transaction and the versions that a write replaces, and poll for fencing and hash reports. A reconcile lists FaunaRoleChanges.
    counts: {allocated_bytes: 1927641, bytecodes: 41061, syncs: 3.075, system_calls: 54.525}
    bytecodes_by_package: {api: 1800, cache: 273, disk: 3481, errors: 7, fql: 3782, histogram: 272, model: 136, net: 4527, node: 13879, other: 435, ports: 135, raft: 8893, server: 780, state_machine: 6,
      store: 2655}
  'three members: idle second':
    reason: Members poll for changes of leadership, to record them for findings of damage, and for contained failures.
    counts: {allocated_bytes: 15592947, bytecodes: 228589, system_calls: 349.6}
    bytecodes_by_package: {api: 1041, cache: 36, disk: 13382, errors: 158, failures: 270, histogram: 3836, net: 29138, node: 94270, other: 17626, ports: 190, raft: 51950, server: 12344, state_machine: 177,
      store: 4171}
  create with one more index:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 111221, bytecodes: 19225, syncs: 1.05, system_calls: 13.7}
    bytecodes_by_package: {api: 1801, cache: 245, disk: 1745, errors: 8, fql: 2868, histogram: 135, model: 149, net: 20, node: 6662, other: 246, ports: 61, raft: 1833, server: 202, state_machine: 5, store: 3246}
  create with aggregates:
    reason: Reads share the check of their caller, values are walked once, and updates reuse the decoded document.
    counts: {allocated_bytes: 116060, bytecodes: 19845, syncs: 1.05, system_calls: 13.7}
    bytecodes_by_package: {api: 1801, cache: 245, disk: 1897, errors: 8, fql: 2868, histogram: 137, model: 162, net: 20, node: 6731, other: 246, ports: 61, raft: 1833, server: 202, state_machine: 5, store: 3630}
  report from aggregates:
    reason: Reads of indexes in blocks, declared aggregates and live queries
    counts: {allocated_bytes: 158725, bytecodes: 27804, syncs: 0.2, system_calls: 7.8}
    bytecodes_by_package: {api: 1804, cache: 271, disk: 2144, errors: 5, fql: 11117, histogram: 144, model: 234, net: 14, node: 7233, other: 452, ports: 8, raft: 1300, server: 176, state_machine: 16, store: 2888}
  idle reconcile:
    reason: The planner checks each rule against the refused writes, and has more rules.
    counts: {allocated_bytes: 1127071, bytecodes: 104870, requests: 18.0, system_calls: 8.0}
    bytecodes_by_package: {clients: 191, controllers: 31416, model: 32160, other: 22878, pki: 1076, render: 15512, runtime: 1637}
