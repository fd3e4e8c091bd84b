# Rolling updates. GOOD is the hash of the previous pod template, and HASH that of the desired one.
- name: waits for minReadyDuration after the first pod
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  ready_s: {2: 5.0}
  blocked: [WaitingForMember]
- name: next pod is updated after minReadyDuration
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  ready_s: {2: 15.0}
  actions: [delete Pod orders-3 (update from template GOOD to HASH)]
- name: terminating pod of a removed member does not delay the update
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, {member_id: 3, template_hash: GOOD}, {member_id: 4, template_hash: GOOD, deleting: true, ready: false}]
  voters: [1, 2, 3]
  ready_s: {2: 15.0}
  blocked: [Retiring]
  actions: [delete Pod orders-3 (update from template GOOD to HASH)]
- name: read replicas are updated before voters
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, 4]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, {member_id: 4, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4]
  actions: [delete Pod orders-4 (update from template GOOD to HASH)]
- name: unready pod is updated first
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD, ready: false}]
  voters: [1, 2, 3]
  unreachable: [3]
  actions: [delete Pod orders-3 (update from template GOOD to HASH)]
- name: member that is behind is updated first, because the update may be its cure
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD, ready: false}]
  voters: [1, 2, 3]
  behind: [3]
  actions: [delete Pod orders-3 (update from template GOOD to HASH)]
- name: members that are behind do not wait for each other if the others are a quorum
  spec: {replicas: 5, voters: 5}
  identity: {nextMemberID: 6}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, 4, 5]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, {member_id: 4, template_hash: GOOD, ready: false}, {member_id: 5, template_hash: GOOD, ready: false}]
  voters: [1, 2, 3, 4, 5]
  behind: [4, 5]
  actions: [delete Pod orders-4 (update from template GOOD to HASH)]
- name: member that is behind is not restarted while the quorum may need it
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD, ready: false}, {member_id: 3, template_hash: GOOD, ready: false}]
  voters: [1, 2, 3]
  behind: [2, 3]
  blocked: [WaitingForMember]
- name: waits for a slow pod until memberReadyTimeout
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  unreachable: [2]
  unready_s: {2: 899.0}
  blocked: [WaitingForMember]
- name: template is marked failed after memberReadyTimeout
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  unreachable: [2]
  unready_s: {2: 901.0}
  actions: ["record failed template (orders-2 did not become Ready with template HASH)"]
- name: failed rollout - unready pod is rolled back
  templates: {good: GOOD, failed: HASH}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  unreachable: [2]
  unready_s: {2: 901.0}
  actions: ["delete Pod orders-2 (did not become Ready, and its template changed)"]
  blocked: [RolloutStuck]
- name: one missed leader response does not restart unready pods
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false, template_hash: GOOD}, {member_id: 3, ready: false, template_hash: GOOD}]
  voters: [1, 2, 3]
  unreachable: [1]
  since_leader_s: 3.0
  unready_s: {2: 1000.0, 3: 1000.0}
  actions: []
  blocked: [NoLeader]
- name: failed rollout - pod that cannot start is rolled back immediately
  templates: {good: GOOD, failed: HASH}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false, waiting: ImagePullBackOff}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  unreachable: [2]
  actions: ["delete Pod orders-2 (cannot start, and its template changed)"]
  blocked: [RolloutStuck]
- name: pod that cannot mount a volume is replaced as soon as the spec is corrected
  pvcs: [1, 2, 3]
  pods:
    - 1
    - {member_id: 2, ready: false, phase: Pending, template_hash: OLD, problem: {name: orders-2, reason: FailedMount}}
    - 3
  voters: [1, 2, 3]
  unreachable: [2]
  actions: ["delete Pod orders-2 (cannot start, and its template changed)"]
- name: failed rollout - healthy pods are left alone
  templates: {good: GOOD, failed: HASH}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  blocked: [RolloutStuck]
- name: failed rollout - an updated member is not restarted while it catches up
  templates: {good: GOOD, failed: HASH}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  behind: [2]
  blocked: [RolloutStuck]
- name: failed rollout - missing pod is recreated from the last good template
  templates: {good: GOOD, failed: HASH}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  actions: [create Pod orders-2]
  blocked: [RolloutStuck]
- name: failed rollout - a new spec is tried
  templates: {good: GOOD, failed: a-third}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: a-third}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  actions: [delete Pod orders-2 (update from template a-third to HASH)]
- name: failed rollout - reverting the spec clears the failure
  templates: {good: HASH, failed: a-third}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [record good template (all members are Ready with it)]
- name: finished rollout records its template as good
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [record good template (all members are Ready with it)]
- name: template is not recorded as good before minReadyDuration
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  ready_s: {3: 1.0}
  actions: []
- name: first template is never marked failed, as there is none to roll back to
  templates: {}
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false}, 3]
  voters: [1, 2, 3]
  unreachable: [2]
  unready_s: {2: 10000.0}
  actions: []
- name: unready pod on a NotReady node does not fail the template
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false, node: "1"}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  unreachable: [2]
  nodes: [true, false, true]
  unready_s: {2: 901.0}
  blocked: [WaitingForMember]
- name: unready pod with a lost volume does not fail the template
  templates: {good: GOOD}
  pvcs: [1, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  unreachable: [2]
  unready_s: {2: 901.0}
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: single member is rolled back without a leader
  spec: {replicas: 1}
  identity: {nextMemberID: 2}
  templates: {good: GOOD, failed: HASH}
  pvcs: [1]
  pods: [{member_id: 1, ready: false}]
  unready_s: {1: 901.0}
  actions: ["delete Pod orders-1 (did not become Ready, and its template changed)"]
  blocked: [RolloutStuck]
- name: rollout waits for scaling in progress
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, 4, 5]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, 4, 5]
  voters: [1, 2, 3]
  learners: [4, 5]
  behind: [4, 5]
  blocked: [CatchingUp]
- name: leadership goes to the voter with the longest log
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, 3]
  voters: [1, 2, 3]
  match: {3: 101}
  actions: ["transfer leadership from member 1 to 3 (the leader is next in the rollout)"]
- name: unready pod of a removed member does not fail the template
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, 4]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, 3, 4]
  voters: [1, 3, 4]
  unready_s: {2: 901.0}
  actions: [delete Pod orders-2 (not in configuration 1/6/987)]
- name: no rollback after the feature level was raised
  templates: {good: GOOD}
  feature_level: 2
  pvcs: [1, 2, 3]
  pods: [1, 2, {member_id: 3, ready: false}]
  voters: [1, 2, 3]
  unreachable: [3]
  unready_s: {3: 901.0}
  blocked: [RolloutStuck]
- name: crash-looping members get a changed spec without a leader
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods:
    - {member_id: 1, template_hash: GOOD, ready: false, waiting: CrashLoopBackOff}
    - {member_id: 2, template_hash: GOOD, ready: false, waiting: CrashLoopBackOff}
    - {member_id: 3, template_hash: GOOD, ready: false}
  unreachable: [1, 2]
  actions:
    - "delete Pod orders-1 (cannot start, and its template changed)"
    - "delete Pod orders-2 (cannot start, and its template changed)"
