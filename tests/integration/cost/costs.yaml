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
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 39425, bytecodes: 7922, syncs: 0.025, system_calls: 2.612}
    bytecodes_by_package: {api: 1820, cache: 125, disk: 190, fql: 2081, histogram: 68, model: 20, net: 116, node: 2431, other: 224, raft: 116, server: 28, state_machine: 7, store: 688, syscalls: 7}
  scan with a filter:
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 4028410, bytecodes: 202181, syncs: 1.0, system_calls: 46.0}
    bytecodes_by_package: {api: 1890, cache: 278, disk: 8544, errors: 24, failures: 18, fql: 84472, histogram: 400, model: 2702, net: 167, node: 26956, other: 3380, ports: 38, raft: 3622, server: 894, state_machine: 30,
      store: 68460, syscalls: 209, text: 97}
  scan with a sort:
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 3804556, bytecodes: 168776, syncs: 1.0, system_calls: 70.0}
    bytecodes_by_package: {api: 1890, cache: 278, disk: 8886, errors: 24, failures: 18, fql: 57852, histogram: 390, model: 1693, net: 167, node: 24978, other: 2348, ports: 38, raft: 3622, server: 1164,
      state_machine: 30, store: 65148, syscalls: 209, text: 42}
  scan of arrays and strings:
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 4580184, bytecodes: 226316, syncs: 1.0, system_calls: 66.0}
    bytecodes_by_package: {api: 1890, cache: 260, disk: 8276, errors: 24, failures: 18, fql: 109457, histogram: 400, model: 2939, net: 167, node: 26044, other: 3445, ports: 38, raft: 3622, server: 1118,
      state_machine: 30, store: 68280, syscalls: 209, text: 97}
  update:
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 93752, bytecodes: 18852, syncs: 1.025, system_calls: 13.125}
    bytecodes_by_package: {api: 1862, cache: 259, disk: 1626, errors: 7, fql: 3230, histogram: 126, model: 75, net: 167, node: 6901, other: 240, ports: 59, raft: 1677, server: 145, state_machine: 4, store: 2409,
      syscalls: 63}
  transfer:
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 115307, bytecodes: 23079, syncs: 1.025, system_calls: 13.125}
    bytecodes_by_package: {api: 1862, cache: 264, disk: 1809, errors: 7, fql: 5655, histogram: 128, model: 91, net: 167, node: 7020, other: 253, ports: 59, raft: 1677, server: 145, state_machine: 4, store: 3874,
      syscalls: 63}
  create:
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 104302, bytecodes: 19011, syncs: 1.025, system_calls: 13.1}
    bytecodes_by_package: {api: 1862, cache: 259, disk: 1685, errors: 7, fql: 2953, histogram: 126, model: 110, net: 167, node: 6941, other: 240, ports: 59, raft: 1677, server: 145, state_machine: 4, store: 2711,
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
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 4912740, bytecodes: 155788, syncs: 1.0, system_calls: 49.5}
    bytecodes_by_package: {api: 1906, cache: 320, disk: 5568, errors: 24, failures: 18, fql: 58491, histogram: 394, model: 1662, net: 167, node: 18076, other: 3778, ports: 38, raft: 3622, server: 938, state_machine: 28,
      store: 60546, syscalls: 209}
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
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 271705, bytecodes: 36579, syncs: 3.075, system_calls: 41.85}
    bytecodes_by_package: {api: 1862, cache: 259, disk: 3640, errors: 7, failures: 3, fql: 2953, histogram: 259, model: 136, net: 3403, node: 12637, other: 377, ports: 135, raft: 7485, server: 609, state_machine: 6,
      store: 2714, syscalls: 92}
  'three members: create on a follower':
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 347098, bytecodes: 40962, syncs: 3.075, system_calls: 49.425}
    bytecodes_by_package: {api: 1862, cache: 191, disk: 3644, errors: 7, failures: 3, fql: 3474, histogram: 263, model: 136, net: 4820, node: 14664, other: 413, ports: 135, raft: 7836, server: 711, state_machine: 6,
      store: 2717, syscalls: 78}
  'three members: idle second':
    reason: Requests are admitted by waiting time, counted by shape and carried in one record. TLS runs in time slices, and predicates share their work.
    counts: {allocated_bytes: 3795921, bytecodes: 231866, system_calls: 349.6}
    bytecodes_by_package: {api: 1044, cache: 36, disk: 13382, errors: 158, failures: 270, histogram: 3836, net: 32104, node: 95524, other: 17338, ports: 190, raft: 50915, server: 11470, state_machine: 177,
      store: 4171, syscalls: 1250}
  create with one more index:
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 113199, bytecodes: 20438, syncs: 1.05, system_calls: 13.8}
    bytecodes_by_package: {api: 1864, cache: 263, disk: 1788, errors: 8, failures: 2, fql: 2953, histogram: 141, model: 149, net: 167, node: 7418, other: 265, ports: 61, raft: 1801, server: 175, state_machine: 5,
      store: 3308, syscalls: 71}
  create with aggregates:
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 118179, bytecodes: 21064, syncs: 1.05, system_calls: 13.8}
    bytecodes_by_package: {api: 1864, cache: 263, disk: 1941, errors: 8, failures: 2, fql: 2953, histogram: 143, model: 162, net: 167, node: 7487, other: 265, ports: 61, raft: 1801, server: 175, state_machine: 5,
      store: 3697, syscalls: 71}
  report from aggregates:
    reason: Queries of up to 50 ms run on the event loop, with prepared plans. Each evaluation is counted, and measures its time more exactly.
    counts: {allocated_bytes: 163047, bytecodes: 29435, syncs: 0.2, system_calls: 8.0}
    bytecodes_by_package: {api: 1867, cache: 172, disk: 2067, errors: 5, failures: 4, fql: 12356, histogram: 149, model: 272, net: 167, node: 7679, other: 482, ports: 8, raft: 1237, server: 136, state_machine: 16,
      store: 2743, syscalls: 75}
  page with joins:
    reason: Reads use prepared plans.
    counts: {allocated_bytes: 1132903, bytecodes: 273143, syncs: 0.4, system_calls: 15.6}
    bytecodes_by_package: {api: 1873, cache: 345, disk: 21062, errors: 10, failures: 7, fql: 168959, histogram: 216, model: 5065, net: 167, node: 16593, other: 6871, ports: 15, raft: 1860, server: 303,
      state_machine: 19, store: 49669, syscalls: 109}
  idle reconcile:
    reason: The planner checks each rule against the refused writes, and has more rules.
    counts: {allocated_bytes: 1127071, bytecodes: 104870, requests: 18.0, system_calls: 8.0}
    bytecodes_by_package: {clients: 191, controllers: 31416, model: 32160, other: 22878, pki: 1076, render: 15512, runtime: 1637}
