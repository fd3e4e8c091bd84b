- name: 3 to 5 - a member_id is taken
  spec: {replicas: 5}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: 3 to 5 - a member_id that was taken and never used comes first
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: 3 to 5 and back before the commit point - the learner is dropped
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: 3 to 5 and back after it - the youngest leaves again
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3, 4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: 5 to 3 - a silent one leaves before a healthy one
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  silent: [2]
  actions: [remove member 2 (if configuration is 1/6/987)]
- name: 5 to 3 - a lost one simply leaves; nobody replaces it first
  identity: {nextMemberID: 6}
  pvcs: [1, 3, 4, 5]
  pods: [1, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  actions: [remove member 2 (if configuration is 1/6/987)]
- name: 5 to 3 - the pod of the last one that left is about to end, and is waited for
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, {member_id: 4, quarantined: true}, 5]
  pods: [1, 2, 3, {member_id: 5, deleting: true}]
  voters: [1, 2, 3]
  actions: []
  blocked: [Retiring]
- name: 5 to 3 - the pod of one that left is on a dead node, and nobody waits for it
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 5]
  pods: [1, 2, 3, {member_id: 5, deleting: true, node: "3"}]
  nodes: [true, true, true, false]
  voters: [1, 2, 3]
  actions: []
- name: 3 to 1 - the leader is about to be removed
  spec: {replicas: 1}
  leader: 3
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [remove member 2 (if configuration is 1/6/987)]
- name: 2 to 1 - the last step removes the follower
  spec: {replicas: 1}
  pvcs: [1, 2]
  pods: [1, 2]
  voters: [1, 2]
  identity: {nextMemberID: 4}
  leader: 2
  actions: [remove member 1 (if configuration is 1/6/987)]
- name: 3 to 1 while another is silent - only the silent one may leave
  spec: {replicas: 1}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  silent: [3]
  actions: [remove member 3 (if configuration is 1/6/987)]
- name: a change is being committed - nothing else happens
  spec: {replicas: 5}
  pending: true
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  blocked: [ChangePending]
- name: a new template - a follower first
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, 3]
  voters: [1, 2, 3]
  actions: [delete Pod orders-2 (update from template GOOD to HASH)]
- name: a new template - the leader last, after it handed over
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, 3]
  voters: [1, 2, 3]
  actions: ["transfer leadership from member 1 to 2 (the leader is next in the rollout)"]
- name: a new template - one that was taken must be back first
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, ready: false}]
  voters: [1, 2, 3]
  silent: [3]
  blocked: [WaitingForMember]
- name: a new template for a single member - it goes alone
  spec: {replicas: 1}
  identity: {nextMemberID: 2}
  pvcs: [1]
  pods: [{member_id: 1, template_hash: GOOD}]
  voters: [1]
  actions: [delete Pod orders-1 (update from template GOOD to HASH)]
- name: a member_id that was taken, and whose volume was put aside, is never used
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, {member_id: 4, quarantined: true, delete_after: 9999999999.0}]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [add_learner member 5 (if configuration is 1/6/987)]
- name: four are three voters and a read replica
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: []
- name: a read replica that fell behind is left alone, however long it takes
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  learner_stalled_s: {4: 100000.0}
  actions: []
- name: 3 to 4 - added as a read replica, and never promoted
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: 4 at creation - the fourth keeps its volume and joins when the three are open
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  waiting: [4]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: 4 at creation - open with three voters, not with four
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  waiting: [4]
  voters: [1, 2, 3]
  open: false
  actions: [enable writes with 3 voters]
- name: 4 to 5 - the read replica gets a vote, and four voters are only passed through
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [promote member 4 (if configuration is 1/6/987)]
- name: 4 to 5 - the read replica votes, the fifth member is next
  spec: {replicas: 5}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3, 4]
  actions: [add_learner member 5 (if configuration is 1/6/987)]
- name: 5 to 4 - two votes fewer, not one
  spec: {replicas: 4}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3, 4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: 5 to 4 - then a read replica
  spec: {replicas: 4}
  identity: {nextMemberID: 7}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [add_learner member 4 (if configuration is 1/6/987)]
- name: 8 to 6 - read replicas leave before voters, the broken one first
  spec: {replicas: 6}
  identity: {nextMemberID: 9}
  pvcs: [1, 2, 3, 4, 5, 6, 7, 8]
  pods: [1, 2, 3, 4, 5, 6, 7, 8]
  voters: [1, 2, 3, 4, 5]
  learners: [6, 7, 8]
  silent: [7]
  actions: [remove member 7 (if configuration is 1/6/987)]
- name: 8 to 6 - of well ones the youngest
  spec: {replicas: 6}
  identity: {nextMemberID: 9}
  pvcs: [1, 2, 3, 4, 5, 6, 7, 8]
  pods: [1, 2, 3, 4, 5, 6, 7, 8]
  voters: [1, 2, 3, 4, 5]
  learners: [6, 7, 8]
  actions: [remove member 8 (if configuration is 1/6/987)]
- name: 3 to 8 - a second read replica is added while the first catches up
  spec: {replicas: 8}
  identity: {nextMemberID: 8}
  pvcs: [1, 2, 3, 4, 5, 6]
  pods: [1, 2, 3, 4, 5, 6]
  voters: [1, 2, 3, 4, 5]
  learners: [6]
  behind: [6]
  actions: [add_learner member 7 (if configuration is 1/6/987)]
- name: 3 to 8 - but not while somebody is on the way to a vote
  spec: {replicas: 8}
  identity: {nextMemberID: 8}
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3, 4]
  learners: [5]
  behind: [5]
  blocked: [CatchingUp]
- name: fewer votes are asked for - the fourth and fifth leave, and come back as read replicas
  spec: {replicas: 5, maxVoters: 3}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  actions: [remove member 5 (if configuration is 1/6/987)]
- name: more votes are asked for - the read replica that has caught up is first
  spec: {replicas: 5, maxVoters: 5}
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3]
  learners: [4, 5]
  behind: [4]
  actions: [promote member 5 (if configuration is 1/6/987)]
- name: 5 to 3 - the youngest of the fullest zone leaves
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 3, 4, 5]
  pods: [{member_id: 1, node: "0"}, {member_id: 2, node: "1"}, {member_id: 3, node: "2"}, {member_id: 4, node: "3"}, {member_id: 5, node: "4"}]
  nodes: [{zone: a}, {zone: b}, {zone: b}, {zone: b}, {zone: c}]
  voters: [1, 2, 3, 4, 5]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: 5 to 3 - a lost one leaves before one that is only silent
  identity: {nextMemberID: 6}
  pvcs: [1, 2, 4, 5]
  pods: [1, 2, 4, 5]
  voters: [1, 2, 3, 4, 5]
  silent: [5]
  actions: [remove member 3 (if configuration is 1/6/987)]
- name: a read replica whose claim is gone is taken out, and not given an empty volume
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: an emptied read replica is taken out
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  waiting: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: a lost read replica is left to a person where healing is off
  spec: {replicas: 4, selfHealing: {enabled: false}}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, phase: Lost}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  silent: [4]
  blocked: [ReplaceBlocked]
- name: a learner whose volume is gone is dropped at once, and made again under a new id
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  pvcs: [1, 2, 3, {member_id: 4, phase: Lost}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  actions: [remove member 4 (if configuration is 1/6/987)]
- name: one voter less - one is silent, and one that is heard can be spared
  spec: {replicas: 1}
  pvcs: [1, {member_id: 2, deleting: true}, 3]
  pods: [1, 2, {member_id: 3, ready: false}]
  voters: [1, 2, 3]
  silent: [3]
  actions: [remove member 3 (if configuration is 1/6/987)]
