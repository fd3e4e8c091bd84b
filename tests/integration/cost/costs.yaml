# The work that one operation causes, summed over all threads and processes. test_costs.py fails if
# a count differs by more than 3 %. Update this file with `make costs REASON='...'`.
python: '3.11'
operations:
  read by ID:
    reason: One record carries a request, and a pipeline receives and responds in batches.
    counts: {allocated_bytes: 52786, bytecodes: 11037, syncs: 0.05, system_calls: 5.075}
    bytecodes_by_package: {api: 1860, cache: 143, disk: 349, errors: 1, fql: 2045, histogram: 90, model: 23, net: 167, node: 4592, other: 233, ports: 2, raft: 785, server: 44, state_machine: 13, store: 637,
      syscalls: 50}
  read by index:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 63212, bytecodes: 12679, syncs: 0.05, system_calls: 5.075}
    bytecodes_by_package: {api: 1736, cache: 143, disk: 535, errors: 1, fql: 2981, histogram: 91, model: 86, net: 63, node: 4525, other: 333, ports: 2, raft: 785, server: 44, state_machine: 13, store: 1289,
      syscalls: 50}
  page with a projection:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 252797, bytecodes: 25437, syncs: 0.05, system_calls: 5.075}
    bytecodes_by_package: {api: 1736, cache: 143, disk: 2979, errors: 1, fql: 9678, histogram: 92, model: 178, net: 63, node: 5597, other: 367, ports: 2, raft: 785, server: 44, state_machine: 13, store: 3707,
      syscalls: 50}
  covered page:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 169484, bytecodes: 22194, syncs: 0.2, system_calls: 8.1}
    bytecodes_by_package: {api: 1741, cache: 154, disk: 924, errors: 5, failures: 4, fql: 8790, histogram: 150, model: 168, net: 63, node: 5870, other: 444, ports: 8, raft: 1237, server: 137, state_machine: 16,
      store: 2410, syscalls: 75}
  count within an index:
    reason: Reads use prepared plans.
    counts: {allocated_bytes: 261052, bytecodes: 23387, syncs: 0.2, system_calls: 8.1}
    bytecodes_by_package: {api: 1867, cache: 172, disk: 1242, errors: 5, failures: 4, fql: 3224, histogram: 148, model: 29, net: 167, node: 6376, other: 514, ports: 8, raft: 1237, server: 136, state_machine: 16,
      store: 8167, syscalls: 75}
  distinct terms:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 180172, bytecodes: 26599, syncs: 0.2, system_calls: 8.1}
    bytecodes_by_package: {api: 1741, cache: 154, disk: 4169, errors: 5, failures: 4, fql: 7171, histogram: 150, model: 122, net: 63, node: 7000, other: 484, ports: 8, raft: 1237, server: 137, state_machine: 16,
      store: 4065, syscalls: 75}
  16 concurrent reads:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 38182, bytecodes: 7500, syncs: 0.025, system_calls: 2.612}
    bytecodes_by_package: {api: 1736, cache: 125, disk: 190, fql: 2046, histogram: 68, model: 20, net: 63, node: 2301, other: 218, raft: 116, server: 28, state_machine: 7, store: 575, syscalls: 7}
  scan with a filter:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 3836790, bytecodes: 257300, syncs: 1.0, system_calls: 64.5}
    bytecodes_by_package: {api: 1764, cache: 512, disk: 13128, errors: 36, failures: 36, fql: 118316, histogram: 430, model: 3280, net: 63, node: 33276, other: 7026, ports: 38, raft: 3687, server: 1211,
      state_machine: 230, store: 73891, syscalls: 277, text: 97}
  scan with a sort:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 3509430, bytecodes: 180430, syncs: 1.0, system_calls: 64.0}
    bytecodes_by_package: {api: 1764, cache: 512, disk: 13812, errors: 36, failures: 36, fql: 56523, histogram: 419, model: 1340, net: 63, node: 28257, other: 6274, ports: 38, raft: 3687, server: 1211,
      state_machine: 230, store: 65907, syscalls: 277, text: 42}
  scan of arrays and strings:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 4399268, bytecodes: 295817, syncs: 1.0, system_calls: 64.0}
    bytecodes_by_package: {api: 1764, cache: 512, disk: 12348, errors: 36, failures: 36, fql: 161260, histogram: 430, model: 3276, net: 63, node: 31405, other: 7055, ports: 38, raft: 3687, server: 1211,
      state_machine: 230, store: 72092, syscalls: 277, text: 97}
  update:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 90367, bytecodes: 18014, syncs: 1.025, system_calls: 13.125}
    bytecodes_by_package: {api: 1736, cache: 259, disk: 1626, errors: 7, fql: 3166, histogram: 126, model: 75, net: 63, node: 6582, other: 234, ports: 59, raft: 1677, server: 139, state_machine: 4, store: 2195,
      syscalls: 63}
  transfer:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 113750, bytecodes: 22310, syncs: 1.025, system_calls: 13.125}
    bytecodes_by_package: {api: 1736, cache: 259, disk: 1809, errors: 7, fql: 5562, histogram: 128, model: 135, net: 63, node: 6766, other: 234, ports: 59, raft: 1677, server: 139, state_machine: 4, store: 3667,
      syscalls: 63}
  create:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 102018, bytecodes: 18378, syncs: 1.025, system_calls: 13.1}
    bytecodes_by_package: {api: 1736, cache: 259, disk: 1685, errors: 7, fql: 2904, histogram: 126, model: 110, net: 63, node: 6619, other: 234, ports: 59, raft: 1677, server: 139, state_machine: 4, store: 2691,
      syscalls: 63}
  16 concurrent creates:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 65750, bytecodes: 11597, syncs: 0.075, system_calls: 3.013}
    bytecodes_by_package: {api: 1736, cache: 132, disk: 288, fql: 2904, histogram: 69, model: 103, net: 63, node: 3379, other: 218, ports: 40, raft: 164, server: 33, store: 2460, syscalls: 7}
  read under a role predicate:
    reason: One record carries a request, and a pipeline receives and responds in batches.
    counts: {allocated_bytes: 58792, bytecodes: 12551, syncs: 0.05, system_calls: 5.05}
    bytecodes_by_package: {api: 1876, cache: 227, disk: 350, errors: 1, fql: 3283, histogram: 92, model: 107, net: 167, node: 4670, other: 249, ports: 2, raft: 785, server: 44, state_machine: 13, store: 633,
      syscalls: 50}
  scan under a role predicate:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 4929280, bytecodes: 287988, syncs: 1.0, system_calls: 63.5}
    bytecodes_by_package: {api: 1780, cache: 606, disk: 12010, errors: 36, failures: 36, fql: 154419, histogram: 424, model: 1876, net: 63, node: 28677, other: 6522, ports: 38, raft: 3687, server: 1211,
      state_machine: 229, store: 76096, syscalls: 277}
  idle second:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 592139, bytecodes: 74686, system_calls: 88.3}
    bytecodes_by_package: {api: 348, cache: 12, disk: 9841, errors: 133, failures: 90, histogram: 1213, net: 166, node: 37548, other: 5563, ports: 190, raft: 10922, server: 3894, state_machine: 77, store: 3890,
      syscalls: 799}
  'three members: read on a follower':
    reason: One record carries a request, and a pipeline receives and responds in batches.
    counts: {allocated_bytes: 154914, bytecodes: 19750, syncs: 0.15, system_calls: 20.775}
    bytecodes_by_package: {api: 1860, cache: 143, disk: 431, errors: 1, failures: 3, fql: 2045, histogram: 151, model: 23, net: 2843, node: 8193, other: 368, ports: 4, raft: 2724, server: 253, state_machine: 15,
      store: 639, syscalls: 54}
  'three members: create on the leader':
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 267812, bytecodes: 35480, syncs: 3.075, system_calls: 41.85}
    bytecodes_by_package: {api: 1736, cache: 259, disk: 3640, errors: 7, failures: 3, fql: 2904, histogram: 259, model: 136, net: 3299, node: 11862, other: 371, ports: 135, raft: 7485, server: 591, state_machine: 6,
      store: 2695, syscalls: 92}
  'three members: create on a follower':
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 342774, bytecodes: 39679, syncs: 3.075, system_calls: 49.425}
    bytecodes_by_package: {api: 1736, cache: 191, disk: 3644, errors: 7, failures: 3, fql: 3425, histogram: 263, model: 136, net: 4716, node: 13704, other: 407, ports: 135, raft: 7836, server: 692, state_machine: 6,
      store: 2697, syscalls: 78}
  'three members: idle second':
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 3795921, bytecodes: 231866, system_calls: 349.6}
    bytecodes_by_package: {api: 1044, cache: 36, disk: 13382, errors: 158, failures: 270, histogram: 3836, net: 32104, node: 95524, other: 17338, ports: 190, raft: 50915, server: 11470, state_machine: 177,
      store: 4171, syscalls: 1250}
  create with one more index:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 110833, bytecodes: 19786, syncs: 1.05, system_calls: 13.8}
    bytecodes_by_package: {api: 1738, cache: 263, disk: 1788, errors: 8, failures: 2, fql: 2904, histogram: 141, model: 149, net: 63, node: 7076, other: 259, ports: 61, raft: 1801, server: 169, state_machine: 5,
      store: 3289, syscalls: 71}
  create with aggregates:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 115806, bytecodes: 20407, syncs: 1.05, system_calls: 13.8}
    bytecodes_by_package: {api: 1738, cache: 263, disk: 1941, errors: 8, failures: 2, fql: 2904, histogram: 143, model: 162, net: 63, node: 7145, other: 259, ports: 61, raft: 1801, server: 169, state_machine: 5,
      store: 3673, syscalls: 71}
  report from aggregates:
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 164027, bytecodes: 28290, syncs: 0.2, system_calls: 8.0}
    bytecodes_by_package: {api: 1741, cache: 154, disk: 2067, errors: 5, failures: 4, fql: 11724, histogram: 149, model: 272, net: 63, node: 7346, other: 474, ports: 8, raft: 1237, server: 137, state_machine: 16,
      store: 2819, syscalls: 75}
  page with joins:
    reason: Reads use prepared plans.
    counts: {allocated_bytes: 1132903, bytecodes: 273143, syncs: 0.4, system_calls: 15.6}
    bytecodes_by_package: {api: 1873, cache: 345, disk: 21062, errors: 10, failures: 7, fql: 168959, histogram: 216, model: 5065, net: 167, node: 16593, other: 6871, ports: 15, raft: 1860, server: 303,
      state_machine: 19, store: 49669, syscalls: 109}
  idle reconcile:
    reason: The planner checks each rule against the refused writes, and has more rules.
    counts: {allocated_bytes: 1127071, bytecodes: 104870, requests: 18.0, system_calls: 8.0}
    bytecodes_by_package: {clients: 191, controllers: 31416, model: 32160, other: 22878, pki: 1076, render: 15512, runtime: 1637}
