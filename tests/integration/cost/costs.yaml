# The work that one operation causes, summed over all threads and processes. test_costs.py fails if
# a count differs by more than 3 %. Update this file with `make costs REASON='...'`.
python: '3.11'
operations:
  read by ID:
    reason: The first measurement.
    counts: {allocated_bytes: 56452, bytecodes: 10806, syncs: 0.05, system_calls: 3.925}
    bytecodes_by_package: {api: 1804, cache: 261, disk: 410, errors: 2, fql: 2011, histogram: 97, model: 19, net: 10, node: 4341, other: 220, ports: 2, raft: 859, server: 86, state_machine: 34, store: 650}
  read by index:
    reason: The first measurement.
    counts: {allocated_bytes: 67213, bytecodes: 12676, syncs: 0.05, system_calls: 3.925}
    bytecodes_by_package: {api: 1804, cache: 261, disk: 592, errors: 2, fql: 2872, histogram: 98, model: 82, net: 10, node: 4404, other: 320, ports: 2, raft: 859, server: 86, state_machine: 34, store: 1251}
  page with a projection:
    reason: The first measurement.
    counts: {allocated_bytes: 240166, bytecodes: 44327, syncs: 0.05, system_calls: 3.925}
    bytecodes_by_package: {api: 1804, cache: 261, disk: 3327, errors: 2, fql: 19019, histogram: 99, model: 520, net: 10, node: 7062, other: 354, ports: 2, raft: 859, server: 86, state_machine: 34, store: 10888}
  16 concurrent reads:
    reason: The first measurement.
    counts: {allocated_bytes: 43019, bytecodes: 7782, syncs: 0.025, system_calls: 2.463}
    bytecodes_by_package: {api: 1804, cache: 261, disk: 282, fql: 2011, histogram: 73, model: 18, net: 1, node: 2344, other: 212, raft: 116, server: 37, state_machine: 16, store: 606}
  scan with a filter:
    reason: The first measurement.
    counts: {allocated_bytes: 3863230, bytecodes: 238067, syncs: 1.0, system_calls: 49.0}
    bytecodes_by_package: {api: 1828, cache: 612, disk: 12062, errors: 36, fql: 105498, histogram: 406, model: 3176, net: 40, node: 29590, other: 5704, ports: 38, raft: 3479, server: 1179, state_machine: 274,
      store: 74144}
  scan with a sort:
    reason: The first measurement.
    counts: {allocated_bytes: 3459172, bytecodes: 161870, syncs: 1.0, system_calls: 50.0}
    bytecodes_by_package: {api: 1828, cache: 612, disk: 12806, errors: 36, fql: 50747, histogram: 414, model: 1246, net: 40, node: 25048, other: 5242, ports: 38, raft: 3479, server: 1182, state_machine: 274,
      store: 58876}
  update:
    reason: The first measurement.
    counts: {allocated_bytes: 113902, bytecodes: 19231, syncs: 1.025, system_calls: 12.6}
    bytecodes_by_package: {api: 1804, cache: 261, disk: 1972, errors: 8, fql: 3158, histogram: 139, model: 155, net: 19, node: 6313, other: 242, ports: 78, raft: 1715, server: 193, state_machine: 405, store: 2768}
  transfer:
    reason: The first measurement.
    counts: {allocated_bytes: 148927, bytecodes: 24586, syncs: 1.025, system_calls: 12.525}
    bytecodes_by_package: {api: 1804, cache: 265, disk: 2505, errors: 8, fql: 5572, histogram: 140, model: 227, net: 19, node: 6624, other: 253, ports: 78, raft: 1715, server: 193, state_machine: 480, store: 4703}
  create:
    reason: The first measurement.
    counts: {allocated_bytes: 129074, bytecodes: 20382, syncs: 1.025, system_calls: 12.525}
    bytecodes_by_package: {api: 1804, cache: 265, disk: 2261, errors: 8, fql: 3188, histogram: 139, model: 144, net: 19, node: 6392, other: 253, ports: 78, raft: 1715, server: 193, state_machine: 555, store: 3368}
  16 concurrent creates:
    reason: The first measurement.
    counts: {allocated_bytes: 85122, bytecodes: 13099, syncs: 0.075, system_calls: 2.95}
    bytecodes_by_package: {api: 1804, cache: 263, disk: 648, errors: 1, fql: 3188, histogram: 76, model: 56, net: 2, node: 3407, other: 221, ports: 41, raft: 159, server: 42, state_machine: 284, store: 2908}
  read under a role predicate:
    reason: The first measurement.
    counts: {allocated_bytes: 58822, bytecodes: 11756, syncs: 0.05, system_calls: 3.975}
    bytecodes_by_package: {api: 1804, cache: 295, disk: 413, errors: 2, fql: 2824, histogram: 99, model: 103, net: 10, node: 4353, other: 226, ports: 2, raft: 859, server: 86, state_machine: 34, store: 646}
  idle second:
    reason: The first measurement.
    counts: {allocated_bytes: 512991, bytecodes: 65304, syncs: 0.3, system_calls: 61.9}
    bytecodes_by_package: {api: 335, cache: 12, disk: 8005, errors: 133, histogram: 1302, net: 257, node: 33261, other: 4339, ports: 190, raft: 9678, server: 3924, state_machine: 132, store: 3736}
  'three members: read on a follower':
    reason: The first measurement.
    counts: {allocated_bytes: 1373312, bytecodes: 20439, syncs: 0.15, system_calls: 22.625}
    bytecodes_by_package: {api: 1804, cache: 261, disk: 552, errors: 2, fql: 2011, histogram: 168, model: 21, net: 2646, node: 8064, other: 383, ports: 5, raft: 3409, server: 350, state_machine: 75, store: 688}
  'three members: create on the leader':
    reason: The first measurement.
    counts: {allocated_bytes: 1446072, bytecodes: 43042, syncs: 3.075, system_calls: 42.375}
    bytecodes_by_package: {api: 1804, cache: 262, disk: 5493, errors: 9, fql: 3188, histogram: 284, model: 238, net: 3325, node: 12181, other: 398, ports: 192, raft: 8605, server: 792, state_machine: 1642,
      store: 4628}
  'three members: create on a follower':
    reason: The first measurement.
    counts: {allocated_bytes: 1997750, bytecodes: 46741, syncs: 3.075, system_calls: 50.95}
    bytecodes_by_package: {api: 1804, cache: 275, disk: 5495, errors: 9, fql: 3782, histogram: 290, model: 238, net: 4547, node: 13906, other: 457, ports: 192, raft: 8599, server: 857, state_machine: 1649,
      store: 4642}
  'three members: idle second':
    reason: The first measurement.
    counts: {allocated_bytes: 15398800, bytecodes: 207995, system_calls: 306.5}
    bytecodes_by_package: {api: 1005, cache: 36, disk: 10116, errors: 156, histogram: 3906, net: 29138, node: 85415, other: 13364, ports: 190, raft: 48681, server: 11180, state_machine: 445, store: 4364}
  idle reconcile:
    reason: The operator copies a rendered pod with msgspec instead of copy.deepcopy.
    counts: {allocated_bytes: 1208660, bytecodes: 104349, requests: 17.0, system_calls: 8.0}
    bytecodes_by_package: {clients: 81, controllers: 24873, model: 32891, other: 23218, pki: 1076, render: 21618, runtime: 592}
