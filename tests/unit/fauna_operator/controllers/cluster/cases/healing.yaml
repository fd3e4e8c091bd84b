# Pod recreation and member replacement. plan/test_cases.py describes the keys.
- name: healthy cluster needs no action
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: []
- name: missing pod is recreated on its volume
  pvcs: [1, 2, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  actions: [create Pod orders-2]
- name: all missing pods are recreated at once without a leader
  pvcs: [1, 2, 3]
  actions: [create Pod orders-1, create Pod orders-2, create Pod orders-3]
- name: actions that need a leader wait for one
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  blocked: [NoLeader]
- name: evicted pod is deleted
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, phase: Failed}, 3]
  voters: [1, 2, 3]
  actions: [delete Pod orders-2 (Failed)]
- name: failed pod is kept while it holds a deleted PVC
  spec: {selfHealing: {enabled: false}}
  pvcs: [1, {member_id: 2, deleting: true}, 3]
  pods: [1, {member_id: 2, phase: Failed}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  blocked: [ReplaceBlocked]
- name: pod that cannot start is deleted immediately if its template is outdated
  pvcs: [1, 2, 3]
  pods: [1, 2, {member_id: 3, ready: false, waiting: ImagePullBackOff, template_hash: old}]
  voters: [1, 2]
  actions: ["delete Pod orders-3 (cannot start, and its template changed)"]
- name: pod that cannot start is kept if its template is current
  pvcs: [1, 2, 3]
  pods: [1, 2, {member_id: 3, ready: false, waiting: ImagePullBackOff}]
  voters: [1, 2, 3]
  unreachable: [3]
  actions: []
- name: missing PVC - a member ID is reserved for the replacement
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: replacement is added as a learner
  identity: {nextMemberID: 5}
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: replacement gets a PVC and the lost voter does not
  identity: {nextMemberID: 5}
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  actions: [create PersistentVolumeClaim data-orders-4]
- name: caught-up replacement is swapped in with one change
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [swap member 4 for member 2 (if configuration is 1/6/987)]
- name: volume of the replaced member is quarantined
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 3, 4]
  actions: [annotate PersistentVolumeClaim data-orders-2 (quarantined)]
- name: pod of a removed member is deleted before its volume is quarantined
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 3, 4]
  actions: [delete Pod orders-2 (not in configuration 1/6/987)]
- name: PVC is deleted when its quarantine expires
  identity: {nextMemberID: 5}
  pvcs: [1, {member_id: 2, quarantined: true, delete_after: 5.0}, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 3, 4]
  actions: [delete PersistentVolumeClaim data-orders-2 (its quarantine has expired)]
- name: PVC is kept during its quarantine
  identity: {nextMemberID: 5}
  pvcs: [1, {member_id: 2, quarantined: true, delete_after: 9999999999.0}, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 3, 4]
  actions: []
- name: PVC whose quarantine has no end is kept
  identity: {nextMemberID: 5}
  pvcs: [1, {member_id: 2, quarantined: true, diverged: true}, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 3, 4]
  actions: []
- name: no volume is retired while a membership change is pending
  identity: {nextMemberID: 5}
  pending: true
  pvcs: [1, 2, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 3, 4]
  blocked: [ChangePending]
- name: empty volume under a bound PVC counts as lost
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  waiting: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: corrupt volume counts as lost
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: frame}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: truncated log counts as lost
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: tail}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: data directory with the wrong nonce counts as lost
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: wrong-nonce}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: data directory that has lost its IDENTITY file counts as lost
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: identity-file}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: volume that was rolled back counts as lost
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: rolled-back}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: volume of a diverged member is marked before the member is replaced
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: diverged}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: [annotate PersistentVolumeClaim data-orders-2 (diverged)]
- name: diverged member with a marked volume counts as lost
  pvcs: [1, {member_id: 2, diverged: true}, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: diverged}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: member whose log conflicts with that of a peer keeps its volume
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: conflicting-log}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: []
- name: identity error is left to the user
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: identity}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: []
- name: unreachable member with an intact volume is not replaced
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: []
- name: replacement is blocked when self-healing is disabled
  spec: {selfHealing: {enabled: false}}
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  blocked: [ReplaceBlocked]
- name: replacement is blocked without a healthy majority
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  unreachable: [3]
  blocked: [ReplaceBlocked]
- name: replacement is blocked when most nodes are down
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  nodes: [true, false, false]
  blocked: [ReplaceBlocked]
- name: replacement is blocked by the hourly limit
  identity: {nextMemberID: 6}
  pvcs: [{member_id: 4, replaces: 1, created: 999.0}, {member_id: 5, replaces: 2, created: 999.0}]
  pods: [4, 5]
  voters: [3, 4, 5]
  leader: 4
  blocked: [ReplaceBlocked]
- name: stalled learner is removed so that a new one can be added
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  learner_stalled_s: {4: 1000.0}
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: unschedulable learner is not treated as stalled
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2, nonce: ""}]
  pods: [1, 3, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  learner_stalled_s: {4: 1000.0}
  match: {4: 0}
  blocked: [Unschedulable]
- name: PVC that is being deleted counts as lost while its pod runs
  pvcs: [1, {member_id: 2, deleting: true}, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: paused cluster takes no action
  spec: {paused: true}
  pvcs: [1, 2, 3]
  blocked: [Paused]
- name: cluster that is being deleted takes no action
  deleting: true
  pvcs: [1, 2, 3]
  blocked: [Deleting]
- name: deleted CA is not replaced by a new one
  ca: none
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  blocked: [CASecretMissing, NoLeader]
- name: missing root Secret is reported
  spec: {auth: {rootSecret: {name: mine}}}
  root_secret: false
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  blocked: [RootSecretMissing]
- name: certificate that expires within a month is reissued
  expiring: [2]
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [issue certificate orders-member-tls-2]
- name: role labels follow a leader change
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, role: voter}, {member_id: 2, role: leader}, 3]
  voters: [1, 2, 3]
  actions: [annotate Pod orders-1 (leader), annotate Pod orders-2 (voter)]
- name: leader with a deleted PVC transfers leadership before the swap
  identity: {nextMemberID: 5}
  pvcs: [{member_id: 1, deleting: true}, 2, 3, {member_id: 4, replaces: 1}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: ["transfer leadership from member 1 to 2 (its volume is lost)"]
- name: single member with a deleted PVC gets a learner while it still runs
  spec: {replicas: 1}
  identity: {nextMemberID: 3}
  pvcs: [{member_id: 1, deleting: true}]
  pods: [1]
  voters: [1]
  actions: [add_learner member 2 (if configuration is 1/6/987)]
- name: single member with a deleted PVC is swapped without a leadership transfer
  spec: {replicas: 1}
  identity: {nextMemberID: 3}
  pvcs: [{member_id: 1, deleting: true}, {member_id: 2, replaces: 1}]
  pods: [1, 2]
  voters: [1]
  learners: [2]
  actions: [swap member 2 for member 1 (if configuration is 1/6/987)]
- name: PVC in phase Lost counts as lost
  pvcs: [1, {member_id: 2, phase: Lost}, 3]
  pods: [1, {member_id: 2, ready: false, phase: Pending}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: local volume on a deleted node counts as lost
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, phase: Pending, unschedulable: no node fits}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  node_gone_s: {2: 61.0}
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: local volume on a recently deleted node is not yet lost
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, phase: Pending, unschedulable: no node fits}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  node_gone_s: {2: 30.0}
  actions: []
- name: member that responds is not lost although its node is gone
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  node_gone_s: {2: 61.0}
  actions: []
- name: unreachable member is never replaced by default
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  no_contact_s: {2: 100000.0}
  actions: []
- name: member is replaced after unreachableAfter
  spec: {selfHealing: {unreachableAfter: 10m}}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  no_contact_s: {2: 601.0}
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: member is not replaced before unreachableAfter
  spec: {selfHealing: {unreachableAfter: 10m}}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  no_contact_s: {2: 599.0}
  actions: []
- name: crash-looping member on a healthy node is not replaced
  spec: {selfHealing: {unreachableAfter: 10m}}
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, waiting: CrashLoopBackOff, node: "0"}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  no_contact_s: {2: 601.0}
  actions: []
- name: unreachable member is not replaced when most nodes are down
  spec: {selfHealing: {unreachableAfter: 10m}}
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, node: "0"}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  no_contact_s: {2: 601.0}
  nodes: [false, false, true]
  blocked: [ReplaceBlocked]
- name: replacement is removed when the unreachable member returns
  spec: {selfHealing: {unreachableAfter: 10m}}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, replaces: 2}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: replacement is kept while the corrupt member restarts
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, replaces: 2}]
  pods: [1, {member_id: 2, ready: false}, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  unreachable: [2]
  actions: []
- name: replacement is removed when self-healing gets disabled
  spec: {selfHealing: {enabled: false}}
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
  blocked: [ReplaceBlocked]
- name: replacement is kept but not swapped in when most nodes go down
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  nodes: [true, false, false]
  blocked: [ReplaceBlocked]
- name: hourly limit does not block a replacement in progress
  spec: {selfHealing: {maxReplacementsPerHour: 1}}
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2, created: 999.0}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [swap member 4 for member 2 (if configuration is 1/6/987)]
- name: read replica is not used to replace a lost voter
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: ["persist identity (bootstrapped, next member ID 6)"]
- name: blocked replacement does not prevent scaling up
  spec: {replicas: 5, selfHealing: {enabled: false}}
  identity: {nextMemberID: 6}
  pvcs: [1, 3, {member_id: 4, nonce: ""}, {member_id: 5, nonce: ""}]
  pods: [1, 3, 4, 5]
  waiting: [4, 5]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
  blocked: [ReplaceBlocked]
- name: terminating pod on a deleted node is force-deleted
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: n9}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  node_missing_s: {n9: 61.0}
  nodes: [true, true]
  actions: [delete Pod orders-2 (its node is gone)]
- name: terminating pod is not force-deleted while its node may register again
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: n9}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  node_missing_s: {n9: 59.0}
  actions: []
- name: terminating pod on an out-of-service node is force-deleted
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: "1"}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  nodes: [true, {ready: false, out_of_service: true}]
  actions: [delete Pod orders-2 (its node is gone)]
- name: terminating pod on a NotReady node is not force-deleted
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: "1"}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  nodes: [true, false]
  actions: []
- name: nodes that cannot be listed do not count as deleted
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: n9}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  nodes: []
  actions: []
- name: disruption budget is unchanged without a leader
  spec: {replicas: 3}
  status: {voters: 5}
  identity: {nextMemberID: 6}
  budget: 5
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  blocked: [NoLeader]
- name: second lost voter waits for the first replacement
  spec: {replicas: 5}
  identity: {nextMemberID: 7}
  pvcs: [1, 3, 5, {member_id: 6, replaces: 4}]
  pods: [1, 3, 5, 6]
  voters: [1, 2, 3, 4, 5]
  learners: [6]
  behind: [6]
  blocked: [CatchingUp]
- name: replacement is swapped for the voter that it was added for
  spec: {replicas: 5}
  identity: {nextMemberID: 7}
  pvcs: [1, 3, 5, {member_id: 6, replaces: 4}]
  pods: [1, 3, 5, 6]
  voters: [1, 2, 3, 4, 5]
  learners: [6]
  actions: [swap member 6 for member 4 (if configuration is 1/6/987)]
