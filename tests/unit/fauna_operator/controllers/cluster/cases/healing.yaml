- name: all is as it should be
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: []
- name: one pod is missing - it comes back on its volume
  pvcs: [1, 2, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  actions: [create Pod orders-2]
- name: all pods are missing and nobody leads - all come back at once
  pvcs: [1, 2, 3]
  actions: [create Pod orders-1, create Pod orders-2, create Pod orders-3]
- name: pods came back without a leader - nothing that needs one is done
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  blocked: [NoLeader]
- name: a pod was evicted - deleted by uid
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, phase: Failed}, 3]
  voters: [1, 2, 3]
  actions: [delete Pod orders-2 (Failed)]
- name: a pod ended and is the last to hold the volume of a member - it stays
  spec: {selfHealing: {enabled: false}}
  pvcs: [1, {member_id: 2, deleting: true}, 3]
  pods: [1, {member_id: 2, phase: Failed}, 3]
  voters: [1, 2, 3]
  silent: [2]
  blocked: [ReplaceBlocked]
- name: a pod that cannot start and is rendered differently by now - deleted without waiting
  pvcs: [1, 2, 3]
  pods: [1, 2, {member_id: 3, ready: false, waiting: ImagePullBackOff, template_hash: old}]
  voters: [1, 2]
  actions: ["delete Pod orders-3 (cannot start, and its template changed)"]
- name: a pod that cannot start although it is as asked - left alone
  pvcs: [1, 2, 3]
  pods: [1, 2, {member_id: 3, ready: false, waiting: ImagePullBackOff}]
  voters: [1, 2, 3]
  silent: [3]
  actions: []
- name: a volume claim is gone - a new member_id is taken before it is used
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: a member_id is taken - its learner is added
  identity: {nextMemberID: 5}
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: the learner gets its volume; the lost voter gets none
  identity: {nextMemberID: 5}
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  actions: [create PersistentVolumeClaim data-orders-4]
- name: the learner has caught up - one change swaps it for the dead
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [swap member 4 for member 2 (if configuration is 1/6/987)]
- name: the swapped-out member's volume is put aside, not deleted
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 3, 4]
  actions: [annotate PersistentVolumeClaim data-orders-2 (quarantined)]
- name: a removed member's pod goes first
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 3, 4]
  actions: [delete Pod orders-2 (not in configuration 1/6/987)]
- name: a quarantine that is over
  identity: {nextMemberID: 5}
  pvcs: [1, {member_id: 2, quarantined: true, delete_after: 5.0}, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 3, 4]
  actions: [delete PersistentVolumeClaim data-orders-2 (its quarantine has expired)]
- name: a quarantine that is not over
  identity: {nextMemberID: 5}
  pvcs: [1, {member_id: 2, quarantined: true, delete_after: 9999999999.0}, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 3, 4]
  actions: []
- name: an emptied volume under a bound claim is a lost one
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  waiting: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: a volume that says of itself that it is corrupt is a lost one
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: frame}, 3]
  voters: [1, 2, 3]
  silent: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: so is one whose log is shorter than it was
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: tail}, 3]
  voters: [1, 2, 3]
  silent: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: peers refuse a member because its directory is another one - its volume is lost
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: wrong-nonce}, 3]
  voters: [1, 2, 3]
  silent: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: exit 78 for another reason is a person's work
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, exit_code: 78, exit_reason: identity}, 3]
  voters: [1, 2, 3]
  silent: [2]
  actions: []
- name: a silent member with its volume is not replaced
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false}, 3]
  voters: [1, 2, 3]
  silent: [2]
  actions: []
- name: lost, and self-healing is off
  spec: {selfHealing: {enabled: false}}
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  blocked: [ReplaceBlocked]
- name: lost, and another voter is silent - a majority comes first
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  silent: [3]
  blocked: [ReplaceBlocked]
- name: lost, and most nodes are down - nothing is replaced
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  nodes: [true, false, false]
  blocked: [ReplaceBlocked]
- name: lost, and two were replaced within the hour
  identity: {nextMemberID: 6}
  pvcs: [{member_id: 4, replaces: 1, created: 999.0}, {member_id: 5, replaces: 2, created: 999.0}]
  pods: [4, 5]
  voters: [3, 4, 5]
  leader: 4
  blocked: [ReplaceBlocked]
- name: a learner that makes no progress is made again under a new id
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  learner_stalled_s: {4: 1000.0}
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: a learner without a node is waited for
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2, nonce: ""}]
  pods: [1, 3, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  learner_stalled_s: {4: 1000.0}
  match: {4: 0}
  blocked: [Unschedulable]
- name: a claim that is being deleted counts as lost while its pod still runs
  pvcs: [1, {member_id: 2, deleting: true}, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: paused
  spec: {paused: true}
  pvcs: [1, 2, 3]
  blocked: [Paused]
- name: being deleted
  deleting: true
  pvcs: [1, 2, 3]
  blocked: [Deleting]
- name: the CA was deleted - nobody is signed anew by another
  authority: none
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  blocked: [CASecretMissing, NoLeader]
- name: the named root secret does not exist
  spec: {auth: {rootSecret: {name: mine}}}
  root_secret: false
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  blocked: [RootSecretMissing]
- name: a leaf that expires within a month is issued again
  expiring: [2]
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [issue certificate orders-member-tls-2]
- name: leadership moved - labels follow
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, role: voter}, {member_id: 2, role: leader}, 3]
  voters: [1, 2, 3]
  actions: [annotate Pod orders-1 (leader), annotate Pod orders-2 (voter)]
- name: the leader's claim is being deleted under it - its successor is swapped in after it handed over
  identity: {nextMemberID: 5}
  pvcs: [{member_id: 1, deleting: true}, 2, 3, {member_id: 4, replaces: 1}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: ["transfer leadership from member 1 to 2 (its volume is lost)"]
- name: a single member's claim is being deleted under it - its data is copied while it lives
  spec: {replicas: 1}
  identity: {nextMemberID: 3}
  pvcs: [{member_id: 1, deleting: true}]
  pods: [1]
  voters: [1]
  actions: [add_learner member 2 (if configuration is 1/6/987)]
- name: a single member's claim is being deleted under it - swapped with nobody to hand over to
  spec: {replicas: 1}
  identity: {nextMemberID: 3}
  pvcs: [{member_id: 1, deleting: true}, {member_id: 2, replaces: 1}]
  pods: [1, 2]
  voters: [1]
  learners: [2]
  actions: [swap member 2 for member 1 (if configuration is 1/6/987)]
- name: the volume of a member is Lost
  pvcs: [1, {member_id: 2, phase: Lost}, 3]
  pods: [1, {member_id: 2, ready: false, phase: Pending}, 3]
  voters: [1, 2, 3]
  silent: [2]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: the node of a local volume is gone, and its pod waits in vain
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, phase: Pending, unschedulable: no node fits}, 3]
  voters: [1, 2, 3]
  silent: [2]
  node_gone_s: {2: 61.0}
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: the node of a local volume is gone since a moment - it may register again
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, phase: Pending, unschedulable: no node fits}, 3]
  voters: [1, 2, 3]
  silent: [2]
  node_gone_s: {2: 30.0}
  actions: []
- name: the node is gone and the member answers all the same - it is not lost
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  node_gone_s: {2: 61.0}
  actions: []
- name: unreachable for long - left alone unless somebody asked for more
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  silent: [2]
  no_contact_s: {2: 100000.0}
  actions: []
- name: unreachable for longer than somebody allows - replaced
  spec: {selfHealing: {unreachableAfter: 10m}}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  silent: [2]
  no_contact_s: {2: 601.0}
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: unreachable, and not yet for so long
  spec: {selfHealing: {unreachableAfter: 10m}}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  silent: [2]
  no_contact_s: {2: 599.0}
  actions: []
- name: unreachable because its container crashes on a node that is well - another would crash too
  spec: {selfHealing: {unreachableAfter: 10m}}
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, waiting: CrashLoopBackOff, node: "0"}, 3]
  voters: [1, 2, 3]
  silent: [2]
  no_contact_s: {2: 601.0}
  actions: []
- name: unreachable on a node that is NotReady, as most are - nothing is replaced
  spec: {selfHealing: {unreachableAfter: 10m}}
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false, node: "0"}, 3]
  voters: [1, 2, 3]
  silent: [2]
  no_contact_s: {2: 601.0}
  nodes: [false, false, true]
  blocked: [ReplaceBlocked]
- name: an unreachable one came back while its successor caught up - the successor is dropped
  spec: {selfHealing: {unreachableAfter: 10m}}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, replaces: 2}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: healing was switched off while a successor caught up - the successor is dropped
  spec: {selfHealing: {enabled: false}}
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
  blocked: [ReplaceBlocked]
- name: most nodes went down while a successor caught up - it is kept, and not swapped in
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  nodes: [true, false, false]
  blocked: [ReplaceBlocked]
- name: the rate limit counts those to come, not the one that is on its way
  spec: {selfHealing: {maxReplacementsPerHour: 1}}
  identity: {nextMemberID: 5}
  pvcs: [1, 3, {member_id: 4, replaces: 2, created: 999.0}]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [swap member 4 for member 2 (if configuration is 1/6/987)]
- name: a read replica is no successor - the lost voter gets one of its own
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 3, 4]
  pods: [1, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: ["persist identity (bootstrapped, next member ID 6)"]
- name: a lost voter that may not be replaced does not stop a person from adding others
  spec: {replicas: 5, selfHealing: {enabled: false}}
  identity: {nextMemberID: 5}
  pvcs: [1, 3]
  pods: [1, 3]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
  blocked: [ReplaceBlocked]
- name: a pod is stuck in its end on a node that is not there any more - it goes by force
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: n9}, 3]
  voters: [1, 2, 3]
  silent: [2]
  nodes: [true, true]
  actions: [delete Pod orders-2 (its node is gone)]
- name: a pod is stuck in its end on a node that a person declared dead - it goes by force
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: "1"}, 3]
  voters: [1, 2, 3]
  silent: [2]
  nodes: [true, {ready: false, out_of_service: true}]
  actions: [delete Pod orders-2 (its node is gone)]
- name: a pod is stuck in its end on a node that only looks dead - never by force
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: "1"}, 3]
  voters: [1, 2, 3]
  silent: [2]
  nodes: [true, false]
  actions: []
- name: nodes that we may not see are not gone
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: n9}, 3]
  voters: [1, 2, 3]
  silent: [2]
  nodes: []
  actions: []
- name: without a leader the budget stays what the last one made it
  spec: {replicas: 3}
  status: {voters: 5}
  identity: {nextMemberID: 6}
  budget: 5
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  blocked: [NoLeader]
- name: a second voter is lost while the first one's successor catches up - one at a time
  spec: {replicas: 5}
  identity: {nextMemberID: 7}
  pvcs: [1, 3, 5, {member_id: 6, replaces: 4}]
  pods: [1, 3, 5, 6]
  voters: [1, 2, 3, 4, 5]
  learners: [6]
  behind: [6]
  blocked: [CatchingUp]
- name: a second voter is lost - the successor goes to whom it was added for
  spec: {replicas: 5}
  identity: {nextMemberID: 7}
  pvcs: [1, 3, 5, {member_id: 6, replaces: 4}]
  pods: [1, 3, 5, 6]
  voters: [1, 2, 3, 4, 5]
  learners: [6]
  actions: [swap member 6 for member 4 (if configuration is 1/6/987)]
