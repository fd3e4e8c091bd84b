# Unschedulable new members. Such a member has no data, so a rollout does not wait for it. Its pod
# is deleted whenever another pod is restarted, because it would take the node that becomes free.
- name: rollout deletes the unschedulable pod before it restarts a member
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}, {member_id: 5, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}, {member_id: 5, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4, 5]
  behind: [4, 5]
  unreachable: [4, 5]
  match: {4: 0, 5: 0}
  actions: ["delete Pod orders-4 (unschedulable, and must not take the node of orders-2)", "delete Pod orders-5 (unschedulable, and must not take the node of orders-2)", "delete Pod orders-2 (update from template GOOD to HASH)"]
  blocked: [Unschedulable]
- name: restarted member's pod is recreated first
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  actions: [create Pod orders-2]
- name: new member gets no pod until the restarted one is scheduled
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}, {member_id: 5, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, phase: Pending, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4, 5]
  behind: [4, 5]
  unreachable: [2]
  blocked: [Unschedulable, WaitingForMember]
- name: new member gets no pod while the restarted one is terminating
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}, {member_id: 5, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD, deleting: true}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4, 5]
  behind: [4, 5]
  blocked: [Unschedulable, WaitingForMember]
- name: new member does not wait for a pod that terminates on a dead node
  spec: {replaceMembers: [2]}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [1, {member_id: 2, deleting: true, ready: false, node: "1"}, 3]
  nodes: [true, false, true]
  voters: [1, 2, 3]
  learners: [4]
  unreachable: [2, 4]
  match: {4: 0}
  actions: [create Pod orders-4]
- name: new member gets a pod once the restarted one is scheduled
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, phase: Pending, node: "0", ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  unreachable: [2]
  actions: [create Pod orders-4]
- name: replacement gets a pod although the lost voter is unschedulable
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [1, {member_id: 2, phase: Pending, ready: false, unschedulable: no node fits}, 3]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  unreachable: [2]
  node_gone_s: {2: 61.0}
  actions: [create Pod orders-4]
- name: new member gets a pod when an existing one stays unschedulable
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [1, {member_id: 2, phase: Pending, ready: false, unschedulable: no node fits}, 3]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  unreachable: [2]
  unready_s: {2: 121.0}
  actions: [create Pod orders-4]
- name: template is recorded as good when all scheduled members run it
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}, {member_id: 5, nonce: ""}]
  pods: [1, 2, 3, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}, {member_id: 5, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4, 5]
  behind: [4, 5]
  unreachable: [4, 5]
  match: {4: 0, 5: 0}
  actions: [record good template (all members are Ready with it)]
  blocked: [Unschedulable]
- name: long-unschedulable new member does not fail the template
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}, {member_id: 5, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, 2, 3, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}, {member_id: 5, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4, 5]
  behind: [4, 5]
  unreachable: [4, 5]
  match: {4: 0, 5: 0}
  unready_s: {4: 901.0}
  actions: ["transfer leadership from member 1 to 2 (the leader is next in the rollout)"]
  blocked: [Unschedulable]
- name: rollout does not wait for an unschedulable new read replica
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, 2, {member_id: 3, template_hash: GOOD}, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  unreachable: [4]
  match: {4: 0}
  actions: ["delete Pod orders-4 (unschedulable, and must not take the node of orders-3)", "delete Pod orders-3 (update from template GOOD to HASH)"]
- name: rollout waits for a read replica that it made unschedulable
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, 4]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  unreachable: [4]
  blocked: [WaitingForMember]
- name: rollout waits for the unschedulable replacement of a lost voter
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, {member_id: 2, deleting: true}, 3, {member_id: 4, replaces: 2, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  unreachable: [4]
  match: {4: 0}
  blocked: [Unschedulable]
- name: 3 to 8 - the next member is added although the fourth is unschedulable
  spec: {replicas: 8}
  identity: {nextMemberID: 9}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}, {member_id: 5, nonce: ""}, {member_id: 6, nonce: ""}, {member_id: 7, nonce: ""}, {member_id: 8, nonce: ""}]
  pods: [1, 2, 3, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}, 5, 6, 7, 8]
  waiting: [5, 6, 7, 8]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  unreachable: [4]
  match: {4: 0}
  actions: [add_learner member 5 (if configuration is 1/6/987)]
