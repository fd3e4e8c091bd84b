# A new member that finds no node. It has no data yet, so nobody waits for it; and because it would
# take the place of whoever makes room for a moment, it steps aside when a pod is taken.
- name: 3 to 5 and no room - a rollout goes on, and the new one does not take the place of the next
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [4]
  match: {4: 0}
  actions: ["delete Pod orders-4 (unschedulable, and must not take the node of orders-2)", "delete Pod orders-2 (update from template GOOD to HASH)"]
  blocked: [Unschedulable]
- name: no room - the one that was taken comes back first
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  actions: [create Pod orders-2]
- name: no room - and until it has its node again, nobody else looks for one
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, phase: Pending, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [2]
  blocked: [Unschedulable, WaitingForMember]
- name: no room - nor while the one that is taken is about to end
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD, deleting: true}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  blocked: [Unschedulable, WaitingForMember]
- name: no room - it has a node again, and the new one may look for one
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, phase: Pending, node: "0", ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [2]
  actions: [create Pod orders-4]
- name: the node of a voter is gone for ever - its successor needs a node, and it does not
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [1, {member_id: 2, phase: Pending, ready: false, unschedulable: no node fits}, 3]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [2]
  node_gone_s: {2: 61.0}
  actions: [create Pod orders-4]
- name: a member is without a node for long - more members may be what helps
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [1, {member_id: 2, phase: Pending, ready: false, unschedulable: no node fits}, 3]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [2]
  unready_s: {2: 121.0}
  actions: [create Pod orders-4]
- name: no room - all others run what is asked, and that is what is good
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [1, 2, 3, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [4]
  match: {4: 0}
  actions: [record good template (all members are Ready with it)]
  blocked: [Unschedulable]
- name: no room for long - the template is not to blame
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, 2, 3, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [4]
  match: {4: 0}
  unready_s: {4: 901.0}
  actions: ["transfer leadership from member 1 to 2 (the leader is next in the rollout)"]
  blocked: [Unschedulable]
- name: no room for a new read replica - a rollout does not wait for it either
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, 2, {member_id: 3, template_hash: GOOD}, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [4]
  match: {4: 0}
  actions: ["delete Pod orders-4 (unschedulable, and must not take the node of orders-3)", "delete Pod orders-3 (update from template GOOD to HASH)"]
- name: a read replica had a node before the rollout took it - that is the rollout's business
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, 4]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  silent: [4]
  blocked: [WaitingForMember]
- name: no room for the successor of a lost voter - nobody is taken meanwhile
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, {member_id: 2, deleting: true}, 3, {member_id: 4, replaces: 2, nonce: ""}]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [4]
  match: {4: 0}
  blocked: [Unschedulable]
- name: no room for the fourth of eight - the next one may find some
  spec: {replicas: 8}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, {member_id: 4, nonce: ""}]
  pods: [1, 2, 3, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  silent: [4]
  match: {4: 0}
  actions: [add_learner member 5 (if configuration is 1/6/987)]
  blocked: [Unschedulable]
