# Members on nodes that are being drained. A node's name is its position in `nodes`. Member 2 has a
# local volume on the cordoned node 2, and node 0 is spare. The time is 1000.
- name: cordon is only reported by default
  pvcs: &local [1, {member_id: 2, nodes: ["2"]}, 3]
  pods: &running [{member_id: 1, node: "1"}, {member_id: 2, node: "2"}, {member_id: 3, node: "3"}]
  nodes: &cordoned [true, true, {cordoned: true}, true]
  voters: [1, 2, 3]
- name: member on a drained local volume gets a successor
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *local
  pods: *running
  nodes: *cordoned
  voters: [1, 2, 3]
  identity: {nextMemberID: 5}
  rule: replace_on_drain
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: member that the drain has evicted gets a successor
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *local
  pods: &evicted [{member_id: 1, node: "1"}, {member_id: 2, phase: Pending, ready: false, unschedulable: the node is cordoned}, {member_id: 3, node: "3"}]
  nodes: *cordoned
  voters: [1, 2, 3]
  unreachable: [2]
  identity: {nextMemberID: 5}
  rule: replace_on_drain
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: member on network storage is left to the eviction
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: [1, 2, 3]
  pods: *running
  nodes: *cordoned
  voters: [1, 2, 3]
- name: only member gets a successor even on network storage
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}, replicas: 1}
  pvcs: [3]
  pods: [{member_id: 3, node: "2"}]
  nodes: *cordoned
  voters: [3]
  identity: {nextMemberID: 5}
  rule: replace_on_drain
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: drain replaces nothing without self-healing
  spec: {selfHealing: {replaceOnDrain: {enabled: true}, enabled: false}}
  pvcs: *local
  pods: *running
  nodes: *cordoned
  voters: [1, 2, 3]
  drain_obstacle: spec.selfHealing.enabled is false
- name: drain replaces nothing while the cluster is paused
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}, paused: true}
  pvcs: *local
  pods: *running
  nodes: *cordoned
  voters: [1, 2, 3]
  blocked: [Paused]
  drain_obstacle: spec.paused is true
- name: drain replaces nothing while another member is down
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *local
  pods: [{member_id: 1, node: "1"}, {member_id: 2, node: "2"}, {member_id: 3, node: "3", ready: false}]
  nodes: *cordoned
  voters: [1, 2, 3]
  unreachable: [3]
  drain_obstacle: member 3 is not healthy
- name: drain replaces nothing while most nodes are down
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *local
  pods: *running
  nodes: [true, true, {cordoned: true}, true, false, false, false, false, false]
  voters: [1, 2, 3]
  drain_obstacle: more than half of the nodes are NotReady
- name: successor asks an autoscaler for a node
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *local
  pods: *running
  nodes: [false, true, {cordoned: true}, true]
  voters: [1, 2, 3]
  identity: {nextMemberID: 5}
  rule: replace_on_drain
  actions: [add_learner member 4 (if configuration is 1/6/987)]
# In the cases with `tried`, a recent successor has found no node.
- name: cordoned spare node is not eligible
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: &tried [1, {member_id: 2, nodes: ["2"]}, 3, {member_id: 4, nonce: "", is_for_drain: true, quarantined: true, created: 300}]
  pods: *running
  nodes: [{cordoned: true}, true, {cordoned: true}, true]
  voters: [1, 2, 3]
  identity: {nextMemberID: 6}
  drain_obstacle: no other node is eligible for a new member, and no autoscaler has added one
- name: spare node that is NotReady is not eligible
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *tried
  pods: *running
  nodes: [false, true, {cordoned: true}, true]
  voters: [1, 2, 3]
  identity: {nextMemberID: 6}
  drain_obstacle: no other node is eligible for a new member, and no autoscaler has added one
- name: tainted spare node is not eligible
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *tried
  pods: *running
  nodes: &tainted [{taints: [{key: dedicated, value: db, effect: NoSchedule}]}, true, {cordoned: true}, true]
  voters: [1, 2, 3]
  identity: {nextMemberID: 6}
  drain_obstacle: no other node is eligible for a new member, and no autoscaler has added one
- name: tolerated spare node is eligible
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}, scheduling: {tolerations: [{key: dedicated, value: db}]}}
  pvcs: *tried
  pods: *running
  nodes: *tainted
  voters: [1, 2, 3]
  identity: {nextMemberID: 6}
  rule: replace_on_drain
  actions: [add_learner member 5 (if configuration is 1/6/987)]
- name: spare node outside the selector is not eligible
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}, scheduling: {nodeSelector: {pool: db}}}
  pvcs: *tried
  pods: *running
  nodes: *cordoned
  voters: [1, 2, 3]
  identity: {nextMemberID: 6}
  drain_obstacle: no other node is eligible for a new member, and no autoscaler has added one
- name: spare node outside the affinity is not eligible
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}, podTemplates: {member: {spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: In, values: [db]}]}]}}}}}}}
  pvcs: *tried
  pods: *running
  nodes: *cordoned
  voters: [1, 2, 3]
  identity: {nextMemberID: 6}
  drain_obstacle: no other node is eligible for a new member, and no autoscaler has added one
- name: spare node within the affinity is eligible
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}, podTemplates: {member: {spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: In, values: [db]}]}]}}}}}}}
  pvcs: *tried
  pods: *running
  nodes: [{labels: {pool: db}}, true, {cordoned: true}, true]
  voters: [1, 2, 3]
  identity: {nextMemberID: 6}
  rule: replace_on_drain
  actions: [add_learner member 5 (if configuration is 1/6/987)]
- name: node of another member is eligible if members may share one
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}, scheduling: {nodeAntiAffinity: Preferred}}
  pvcs: *tried
  pods: *running
  nodes: [false, true, {cordoned: true}, true]
  voters: [1, 2, 3]
  identity: {nextMemberID: 6}
  rule: replace_on_drain
  actions: [add_learner member 5 (if configuration is 1/6/987)]
- name: drains and losses count towards the limit of drains
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: [{member_id: 1, replaces: 9, created: 900}, {member_id: 2, nodes: ["2"]}, {member_id: 3, is_for_drain: true, created: 900}]
  pods: *running
  nodes: *cordoned
  voters: [1, 2, 3]
  drain_obstacle: 2 members were replaced in the last hour, which is the limit set by spec.selfHealing.maxReplacementsPerHour
- name: drains never delay the replacement of a lost member
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: [{member_id: 1, replaces: 8, is_for_drain: true, created: 900}, {member_id: 3, replaces: 9, is_for_drain: true, created: 900}]
  pods: [{member_id: 1, node: "1"}, {member_id: 3, node: "3"}]
  nodes: *cordoned
  voters: [1, 2, 3]
  identity: {nextMemberID: 5}
  rule: replace_lost_voter
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: three abandoned successors end the attempts for a day
  identity: {nextMemberID: 7}
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: [1, {member_id: 2, nodes: ["2"]}, 3, {member_id: 4, nonce: "", is_for_drain: true, quarantined: true, created: -9000}, {member_id: 5, nonce: "", is_for_drain: true, quarantined: true, created: -8000}, {member_id: 6, nonce: "", is_for_drain: true, quarantined: true, created: -7000}]
  pods: *running
  nodes: *cordoned
  voters: [1, 2, 3]
  drain_obstacle: 3 successors were abandoned in the last 24 hours
- name: successor does not wait for the evicted member to be scheduled
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: &joining [1, {member_id: 2, nodes: ["2"]}, 3, {member_id: 4, nonce: "", is_for_drain: true, replaces: 2, created: 990}]
  pods: *evicted
  nodes: *cordoned
  voters: [1, 2, 3]
  unreachable: [2]
  identity: {nextMemberID: 5}
  learners: [4]
  behind: [4]
  match: {4: 0}
  actions: [create Pod orders-4]
- name: unschedulable successor is given time
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *joining
  pods: &stuck [{member_id: 1, node: "1"}, {member_id: 2, node: "2"}, {member_id: 3, node: "3"}, {member_id: 4, phase: Pending, ready: false, unschedulable: no node fits}]
  nodes: *cordoned
  voters: [1, 2, 3]
  unreachable: [4]
  identity: {nextMemberID: 5}
  learners: [4]
  behind: [4]
  match: {4: 0}
  blocked: [Unschedulable]
- name: successor that stays unschedulable is abandoned
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: [1, {member_id: 2, nodes: ["2"]}, 3, {member_id: 4, nonce: "", is_for_drain: true, replaces: 2, created: 600}]
  pods: *stuck
  nodes: *cordoned
  voters: [1, 2, 3]
  unreachable: [4]
  identity: {nextMemberID: 5}
  learners: [4]
  behind: [4]
  match: {4: 0}
  rule: replace_on_drain
  actions: [remove member 4 (if configuration is 1/6/987)]
  blocked: [Unschedulable]
- name: successor is removed when the cordon ends
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *joining
  pods: *stuck
  nodes: [true, true, true, true]
  voters: [1, 2, 3]
  unreachable: [4]
  identity: {nextMemberID: 5}
  learners: [4]
  behind: [4]
  match: {4: 0}
  rule: remove_surplus_learner
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: successor takes over when the drained node is deleted
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: [1, {member_id: 2, nodes: [gone]}, 3, {member_id: 4, is_for_drain: true, replaces: 2}]
  pods: [{member_id: 1, node: "1"}, {member_id: 2, phase: Pending, ready: false, unschedulable: the node is cordoned}, {member_id: 3, node: "3"}, {member_id: 4, node: "0"}]
  nodes: *cordoned
  voters: [1, 2, 3]
  unreachable: [2]
  identity: {nextMemberID: 5}
  learners: [4]
  actions: [promote member 4 (if configuration is 1/6/987)]
- name: successor is promoted before the drained member leaves
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: &joined [1, {member_id: 2, nodes: ["2"]}, 3, 4]
  pods: &four [{member_id: 1, node: "1"}, {member_id: 2, node: "2"}, {member_id: 3, node: "3"}, {member_id: 4, node: "0"}]
  nodes: *cordoned
  voters: [1, 2, 3]
  identity: {nextMemberID: 5}
  learners: [4]
  actions: [promote member 4 (if configuration is 1/6/987)]
- name: drained member leaves once its successor votes
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}}
  pvcs: *joined
  pods: *four
  nodes: *cordoned
  voters: [1, 2, 3, 4]
  identity: {nextMemberID: 5}
  actions: [remove member 2 (if configuration is 1/6/987)]
- name: requested replacement does not wait for a drain that cannot begin
  spec: {selfHealing: {replaceOnDrain: {enabled: true}}, replaceMembers: [3]}
  pvcs: *tried
  pods: *running
  nodes: [false, true, {cordoned: true}, true]
  voters: [1, 2, 3]
  identity: {nextMemberID: 6}
  rule: replace_members
  actions: [add_learner member 5 (if configuration is 1/6/987)]
