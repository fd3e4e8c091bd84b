# The work that one operation causes, summed over all threads and processes. test_costs.py fails if
# a count differs by more than 3 %. Update this file with `make costs REASON='...'`.
operations:
  read by ID:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 36921, bytecodes: 11652, syncs: 0.05, system_calls: 4.75}
    bytecodes_by_package: {api: 1947, cache: 129, disk: 311, errors: 1, fql: 2120, histogram: 87, model: 18, net: 164, node: 4966, other: 248, ports: 2, raft: 804, server: 51, state_machine: 14, store: 743,
      syscalls: 47}
  read by index:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 42534, bytecodes: 13339, syncs: 0.05, system_calls: 4.75}
    bytecodes_by_package: {api: 1947, cache: 129, disk: 502, errors: 1, fql: 3007, histogram: 88, model: 52, net: 164, node: 5041, other: 272, ports: 2, raft: 821, server: 51, state_machine: 14, store: 1203,
      syscalls: 47}
  page with a projection:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 192099, bytecodes: 26490, syncs: 0.05, system_calls: 4.75}
    bytecodes_by_package: {api: 1947, cache: 129, disk: 2682, errors: 1, fql: 10830, histogram: 89, model: 157, net: 164, node: 6005, other: 296, ports: 2, raft: 821, server: 51, state_machine: 14, store: 3256,
      syscalls: 47}
  covered page:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 120515, bytecodes: 24913, syncs: 0.2, system_calls: 7.2}
    bytecodes_by_package: {api: 1951, cache: 139, disk: 835, errors: 5, failures: 3, fql: 10726, histogram: 147, model: 147, net: 164, node: 6513, other: 390, ports: 7, raft: 1300, server: 158, state_machine: 17,
      store: 2342, syscalls: 70}
  count within an index:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 180213, bytecodes: 24261, syncs: 0.2, system_calls: 7.2}
    bytecodes_by_package: {api: 1951, cache: 155, disk: 1118, errors: 5, failures: 3, fql: 4192, histogram: 145, model: 28, net: 164, node: 6641, other: 792, ports: 7, raft: 1300, server: 158, state_machine: 17,
      store: 7516, syscalls: 70}
  distinct terms:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 121086, bytecodes: 26721, syncs: 0.2, system_calls: 7.2}
    bytecodes_by_package: {api: 1951, cache: 139, disk: 3694, errors: 5, failures: 3, fql: 7314, histogram: 147, model: 163, net: 164, node: 7462, other: 417, ports: 7, raft: 1300, server: 158, state_machine: 17,
      store: 3711, syscalls: 70}
  16 concurrent reads:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 30284, bytecodes: 8153, syncs: 0.025, system_calls: 2.512}
    bytecodes_by_package: {api: 1905, cache: 113, disk: 171, fql: 2120, histogram: 64, model: 18, net: 112, node: 2569, other: 230, raft: 122, server: 30, state_machine: 7, store: 683, syscalls: 6}
  scan with a filter:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 232150, bytecodes: 72420, syncs: 1.0, system_calls: 18.5}
    bytecodes_by_package: {api: 1970, cache: 263, disk: 2402, errors: 24, failures: 14, fql: 39333, histogram: 400, model: 2004, net: 164, node: 14146, other: 1504, ports: 36, raft: 3816, server: 814, state_machine: 34,
      store: 5127, syscalls: 193, text: 176}
  skip scan:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 668461, bytecodes: 95691, syncs: 0.2, system_calls: 7.2}
    bytecodes_by_package: {api: 1951, cache: 166, disk: 10638, errors: 5, failures: 3, fql: 25454, histogram: 145, model: 2899, net: 164, node: 12187, other: 1752, ports: 7, raft: 1300, server: 176, state_machine: 17,
      store: 38748, syscalls: 70, text: 9}
  scan with a sort:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 253206, bytecodes: 57036, syncs: 1.0, system_calls: 18.5}
    bytecodes_by_package: {api: 1970, cache: 208, disk: 4537, errors: 24, failures: 14, fql: 22150, histogram: 400, model: 456, net: 164, node: 14908, other: 1092, ports: 36, raft: 3816, server: 814, state_machine: 33,
      store: 6220, syscalls: 193}
  scan of arrays and strings:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 832095, bytecodes: 107040, syncs: 1.0, system_calls: 18.5}
    bytecodes_by_package: {api: 1970, cache: 239, disk: 2815, errors: 24, failures: 14, fql: 70870, histogram: 388, model: 1285, net: 164, node: 14901, other: 1853, ports: 36, raft: 3816, server: 814, state_machine: 34,
      store: 7408, syscalls: 193, text: 216}
  update:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 55904, bytecodes: 19304, syncs: 1.025, system_calls: 10.775}
    bytecodes_by_package: {api: 1947, cache: 238, disk: 1462, errors: 7, fql: 3299, histogram: 122, model: 73, net: 164, node: 7385, other: 248, ports: 56, raft: 1713, server: 165, state_machine: 5, store: 2362,
      syscalls: 57}
  transfer:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 68275, bytecodes: 23417, syncs: 1.025, system_calls: 10.75}
    bytecodes_by_package: {api: 1947, cache: 238, disk: 1630, errors: 7, fql: 5733, histogram: 121, model: 86, net: 164, node: 7498, other: 248, ports: 56, raft: 1713, server: 165, state_machine: 5, store: 3747,
      syscalls: 57}
  create:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 59866, bytecodes: 19369, syncs: 1.025, system_calls: 10.75}
    bytecodes_by_package: {api: 1947, cache: 238, disk: 1523, errors: 7, fql: 2946, histogram: 119, model: 106, net: 164, node: 7418, other: 248, ports: 56, raft: 1713, server: 165, state_machine: 5, store: 2654,
      syscalls: 57}
  16 concurrent creates:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 44163, bytecodes: 12216, syncs: 0.075, system_calls: 2.8}
    bytecodes_by_package: {api: 1905, cache: 119, disk: 264, fql: 2946, histogram: 65, model: 143, net: 112, node: 3739, other: 230, ports: 38, raft: 173, server: 39, store: 2433, syscalls: 7}
  read under a role predicate:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 39109, bytecodes: 13190, syncs: 0.05, system_calls: 4.725}
    bytecodes_by_package: {api: 1965, cache: 205, disk: 312, errors: 1, fql: 3359, histogram: 89, model: 101, net: 164, node: 5049, other: 262, ports: 2, raft: 821, server: 55, state_machine: 14, store: 744,
      syscalls: 47}
  scan under a role predicate:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 199748, bytecodes: 52700, syncs: 1.0, system_calls: 18.0}
    bytecodes_by_package: {api: 1988, cache: 293, disk: 2348, errors: 24, failures: 14, fql: 21715, histogram: 392, model: 1910, net: 164, node: 13734, other: 1395, ports: 36, raft: 3816, server: 814, state_machine: 33,
      store: 3830, syscalls: 193}
  idle second:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 525024, bytecodes: 79786, system_calls: 73.8}
    bytecodes_by_package: {api: 408, cache: 11, disk: 9171, errors: 133, failures: 70, histogram: 1223, net: 190, node: 39471, other: 6840, ports: 180, raft: 11706, server: 5356, state_machine: 107, store: 4140,
      syscalls: 780}
  scan after a migration:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 158928, bytecodes: 41317, syncs: 1.0, system_calls: 18.0}
    bytecodes_by_package: {api: 1970, cache: 208, disk: 2348, errors: 24, failures: 14, fql: 11341, histogram: 402, model: 1320, net: 164, node: 13669, other: 1182, ports: 36, raft: 3816, server: 814, state_machine: 33,
      store: 3784, syscalls: 193}
  'three members: read on a follower':
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 119923, bytecodes: 20891, syncs: 0.15, system_calls: 19.85}
    bytecodes_by_package: {api: 1946, cache: 129, disk: 386, errors: 1, failures: 2, fql: 2120, histogram: 148, model: 22, net: 2844, node: 9022, other: 381, ports: 4, raft: 2792, server: 277, state_machine: 15,
      store: 753, syscalls: 50}
  'three members: create on the leader':
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 182683, bytecodes: 37131, syncs: 3.075, system_calls: 36.8}
    bytecodes_by_package: {api: 1947, cache: 238, disk: 3278, errors: 7, failures: 2, fql: 2946, histogram: 251, model: 138, net: 3388, node: 13484, other: 383, ports: 128, raft: 7561, server: 630, state_machine: 7,
      store: 2662, syscalls: 83}
  'three members: create on a follower':
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 263284, bytecodes: 41720, syncs: 3.075, system_calls: 44.375}
    bytecodes_by_package: {api: 1947, cache: 173, disk: 3281, errors: 7, failures: 2, fql: 3438, histogram: 256, model: 138, net: 4792, node: 15721, other: 416, ports: 128, raft: 7933, server: 748, state_machine: 7,
      store: 2664, syscalls: 69}
  'three members: idle second':
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 3637963, bytecodes: 251648, system_calls: 306.1}
    bytecodes_by_package: {api: 1224, cache: 33, disk: 12521, errors: 158, failures: 210, histogram: 3897, net: 31986, node: 105555, other: 21046, ports: 180, raft: 54554, server: 14003, state_machine: 206,
      store: 4799, syscalls: 1275}
  create with one more index:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 65310, bytecodes: 20775, syncs: 1.05, system_calls: 11.3}
    bytecodes_by_package: {api: 1948, cache: 241, disk: 1618, errors: 8, failures: 1, fql: 2946, histogram: 135, model: 142, net: 164, node: 7917, other: 280, ports: 58, raft: 1846, server: 195, state_machine: 6,
      store: 3206, syscalls: 65}
  create with aggregates:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 68366, bytecodes: 21384, syncs: 1.05, system_calls: 11.3}
    bytecodes_by_package: {api: 1948, cache: 241, disk: 1758, errors: 8, failures: 1, fql: 2946, histogram: 138, model: 149, net: 164, node: 7992, other: 280, ports: 58, raft: 1846, server: 195, state_machine: 6,
      store: 3589, syscalls: 65}
  report from aggregates:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 99920, bytecodes: 29444, syncs: 0.2, system_calls: 7.1}
    bytecodes_by_package: {api: 1951, cache: 155, disk: 1774, errors: 5, failures: 3, fql: 12340, histogram: 146, model: 272, net: 164, node: 8007, other: 408, ports: 7, raft: 1300, server: 158, state_machine: 17,
      store: 2668, syscalls: 70}
  page with joins:
    reason: recorded on Python 3.15
    counts: {allocated_bytes: 807914, bytecodes: 202655, syncs: 0.4, system_calls: 10.0}
    bytecodes_by_package: {api: 1956, cache: 400, disk: 17923, errors: 10, failures: 6, fql: 121908, histogram: 213, model: 4069, net: 164, node: 16055, other: 2240, ports: 14, raft: 1958, server: 299,
      state_machine: 21, store: 35318, syscalls: 101}
  idle reconcile:
    reason: the operator decides which image runs where in each reconcile
    counts: {allocated_bytes: 1020544, bytecodes: 134590, requests: 14.0, system_calls: 8.0}
    bytecodes_by_package: {clients: 185, controllers: 41790, model: 41969, other: 27313, pki: 1589, render: 20096, runtime: 1648}
