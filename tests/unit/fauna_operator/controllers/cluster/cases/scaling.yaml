# Scaling voters and read replicas. plan/test_cases.py describes the keys.
- name: 3 to 5 - both member IDs are reserved
  spec: {replicas: 5}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 6)"]
- name: 3 to 5 - both members get their volumes before either joins
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [create PersistentVolumeClaim data-orders-4, create PersistentVolumeClaim data-orders-5]
- name: 3 to 5 - an unused reserved member ID is used first
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}, {member_id: 5, nonce: ""}]
  pods: [1, 2, 3, 4, 5]
  waiting: [4, 5]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: 3 to 5 reverted before promotion - the learner is removed
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: 3 to 5 reverted after promotion - the newest voter is removed
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3, 4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: 5 to 3 - an unreachable voter is removed before a healthy one
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  unreachable: [2]
  actions: [remove member 2 (if configuration is 1/6/987)]
- name: 5 to 3 - no voter is removed if the others would lack a quorum
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  unreachable: [3, 4, 5]
  blocked: [RemoveBlocked]
- name: 5 to 3 - a lost voter is removed without being replaced
  identity: {nextMemberID: 6}
  pvcs: [1, 3, 4, 5]
  pods: [1, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  actions: [remove member 2 (if configuration is 1/6/987)]
- name: 5 to 3 - waits for the removed member's pod to terminate
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, {member_id: 4, quarantined: true}, 5]
  pods: [1, 2, 3, {member_id: 5, deleting: true}]
  voters: [1, 2, 3]
  actions: []
  blocked: [Retiring]
- name: 5 to 3 - does not wait for a removed member's pod on a dead node
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 5]
  pods: [1, 2, 3, {member_id: 5, deleting: true, node: "3"}]
  nodes: [true, true, true, false]
  voters: [1, 2, 3]
  actions: []
- name: 3 to 1 - the leader is kept although it is the newest
  spec: {replicas: 1}
  leader: 3
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [remove member 2 (if configuration is 1/6/987)]
- name: 2 to 1 - the follower is removed
  spec: {replicas: 1}
  pvcs: [1, 2]
  pods: [1, 2]
  voters: [1, 2]
  identity: {nextMemberID: 4}
  leader: 2
  actions: [remove member 1 (if configuration is 1/6/987)]
- name: 3 to 1 - the unreachable voter is removed first
  spec: {replicas: 1}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  unreachable: [3]
  actions: [remove member 3 (if configuration is 1/6/987)]
- name: pending membership change blocks other actions
  spec: {replicas: 5}
  pending: true
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  blocked: [ChangePending]
- name: new template - followers are updated first
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, 3]
  voters: [1, 2, 3]
  actions: [delete Pod orders-2 (update from template GOOD to HASH)]
- name: new template - the leader transfers leadership and is updated last
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, 3]
  voters: [1, 2, 3]
  actions: ["transfer leadership from member 1 to 2 (the leader is next in the rollout)"]
- name: new template - waits for the previously updated pod
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, ready: false}]
  voters: [1, 2, 3]
  unreachable: [3]
  blocked: [WaitingForMember]
- name: new template - a single member is restarted
  spec: {replicas: 1}
  identity: {nextMemberID: 2}
  pvcs: [1]
  pods: [{member_id: 1, template_hash: GOOD}]
  voters: [1]
  actions: [delete Pod orders-1 (update from template GOOD to HASH)]
- name: member ID with a quarantined volume is never reused
  spec: {replicas: 5}
  identity: {nextMemberID: 7}
  pvcs: [1, 2, 3, {member_id: 4, quarantined: true, delete_after: 9999999999.0}, {member_id: 5, nonce: ""}, {member_id: 6, nonce: ""}]
  pods: [1, 2, 3, 5, 6]
  waiting: [5, 6]
  voters: [1, 2, 3]
  actions: [add_learner member 5 (if configuration is 1/6/987)]
- name: four replicas are three voters and a read replica
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: []
- name: lagging read replica is never treated as stalled
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  learner_stalled_s: {4: 100000.0}
  actions: []
- name: 3 to 4 - a read replica is added
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [1, 2, 3, 4]
  waiting: [4]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: 4 at creation - the fourth member joins after writes are enabled
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  waiting: [4]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: 4 at creation - writes are enabled with three voters
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  waiting: [4]
  voters: [1, 2, 3]
  open: false
  actions: [enable writes with 3 voters]
- name: 4 to 5 - the read replica is promoted
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [promote member 4 (if configuration is 1/6/987)]
- name: 4 to 5 - the fifth member is added after the promotion
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, {member_id: 5, nonce: ""}]
  pods: [1, 2, 3, 4, 5]
  waiting: [5]
  voters: [1, 2, 3, 4]
  actions: [add_learner member 5 (if configuration is 1/6/987)]
- name: 5 to 4 - a second voter is removed
  spec: {replicas: 4}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3, 4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: 5 to 4 - a read replica is added afterwards
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [1, 2, 3, 4]
  waiting: [4]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: 8 to 6 - the unreachable read replica is removed first
  spec: {replicas: 6}
  identity: {nextMemberID: 9}
  pvcs: [1, 2, 3, 4, 5, 6, 7, 8]
  pods: [1, 2, 3, 4, 5, 6, 7, 8]
  voters: [1, 2, 3, 4, 5]
  learners: [6, 7, 8]
  unreachable: [7]
  actions: [remove member 7 (if configuration is 1/6/987)]
- name: 8 to 6 - the newest healthy read replica is removed
  spec: {replicas: 6}
  identity: {nextMemberID: 9}
  pvcs: [1, 2, 3, 4, 5, 6, 7, 8]
  pods: [1, 2, 3, 4, 5, 6, 7, 8]
  voters: [1, 2, 3, 4, 5]
  learners: [6, 7, 8]
  actions: [remove member 8 (if configuration is 1/6/987)]
- name: 3 to 8 - a second read replica is added while the first catches up
  spec: {replicas: 8}
  identity: {nextMemberID: 9}
  pvcs: [1, 2, 3, 4, 5, 6, {member_id: 7, nonce: ""}, {member_id: 8, nonce: ""}]
  pods: [1, 2, 3, 4, 5, 6, 7, 8]
  waiting: [7, 8]
  voters: [1, 2, 3, 4, 5]
  learners: [6]
  behind: [6]
  actions: [add_learner member 7 (if configuration is 1/6/987)]
- name: 3 to 8 - no read replica is added while a future voter catches up
  spec: {replicas: 8}
  identity: {nextMemberID: 9}
  pvcs: [1, 2, 3, 4, 5, {member_id: 6, nonce: ""}, {member_id: 7, nonce: ""}, {member_id: 8, nonce: ""}]
  pods: [1, 2, 3, 4, 5, 6, 7, 8]
  waiting: [6, 7, 8]
  voters: [1, 2, 3, 4]
  learners: [5]
  behind: [5]
  blocked: [CatchingUp]
- name: lower maxVoters - excess voters are removed
  spec: {replicas: 5, maxVoters: 3}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  actions: [remove member 5 (if configuration is 1/6/987)]
- name: higher maxVoters - the caught-up read replica is promoted first
  spec: {replicas: 5, maxVoters: 5}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3]
  learners: [4, 5]
  behind: [4]
  actions: [promote member 5 (if configuration is 1/6/987)]
- name: 5 to 3 - the newest voter of the largest zone is removed
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, 5]
  pods: [{member_id: 1, node: "0"}, {member_id: 2, node: "1"}, {member_id: 3, node: "2"}, {member_id: 4, node: "3"}, {member_id: 5, node: "4"}]
  nodes: [{zone: a}, {zone: b}, {zone: b}, {zone: b}, {zone: c}]
  voters: [1, 2, 3, 4, 5]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: 5 to 3 - a lost voter is removed before an unreachable one
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 4, 5]
  pods: [1, 2, 4, 5]
  voters: [1, 2, 3, 4, 5]
  unreachable: [5]
  actions: [remove member 3 (if configuration is 1/6/987)]
- name: read replica without its PVC is removed and gets no empty volume
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: read replica with an emptied volume is removed
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  waiting: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: lost read replica is kept when self-healing is disabled
  spec: {replicas: 4, selfHealing: {enabled: false}}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, phase: Lost}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  unreachable: [4]
  blocked: [ReplaceBlocked]
- name: learner with a lost volume is removed immediately
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, phase: Lost}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: 3 to 1 - an unreachable voter is removed before a responding one with a deleted PVC
  spec: {replicas: 1}
  pvcs: [1, {member_id: 2, deleting: true}, 3]
  pods: [1, 2, {member_id: 3, ready: false}]
  voters: [1, 2, 3]
  unreachable: [3]
  actions: [remove member 3 (if configuration is 1/6/987)]
