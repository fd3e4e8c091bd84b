- name: 3 to 5 - a serial is taken
  spec: {replicas: 5}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["latch bootstrapped, next serial 5"]
- name: 3 to 5 - a serial that was taken and never used comes first
  spec: {replicas: 5}
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [add_learner 4 if 1/6/987]
- name: 3 to 5 and back before the commit point - the learner is dropped
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove 4 if 1/6/987]
- name: 3 to 5 and back after it - the youngest leaves again
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3, 4]
  actions: [remove 4 if 1/6/987]
- name: 5 to 3 - a silent one leaves before a healthy one
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  silent: [2]
  actions: [remove 2 if 1/6/987]
- name: 5 to 3 - a lost one simply leaves; nobody replaces it first
  latch: {nextMemberSerial: 6}
  claims: [1, 3, 4, 5]
  pods: [1, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  actions: [remove 2 if 1/6/987]
- name: 5 to 3 - the pod of the last one that left is about to end, and is waited for
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3, {serial: 4, quarantined: true}, 5]
  pods: [1, 2, 3, {serial: 5, deleting: true}]
  voters: [1, 2, 3]
  actions: []
  blocked: [Retiring]
- name: 5 to 3 - the pod of one that left is on a dead node, and nobody waits for it
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3, 5]
  pods: [1, 2, 3, {serial: 5, deleting: true, node: "3"}]
  nodes: [true, true, true, false]
  voters: [1, 2, 3]
  actions: []
- name: 3 to 1 - the leader leaves last
  spec: {replicas: 1}
  leader: 3
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [remove 2 if 1/6/987]
- name: 2 to 1 - the last step removes the follower
  spec: {replicas: 1}
  claims: [1, 2]
  pods: [1, 2]
  voters: [1, 2]
  latch: {nextMemberSerial: 4}
  leader: 2
  actions: [remove 1 if 1/6/987]
- name: 3 to 1 while another is silent - only the silent one may leave
  spec: {replicas: 1}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  silent: [3]
  actions: [remove 3 if 1/6/987]
- name: a change is being committed - nothing else happens
  spec: {replicas: 5}
  pending: true
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  blocked: [ChangePending]
- name: a new template - a follower first
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, template_hash: GOOD}, 3]
  voters: [1, 2, 3]
  actions: [delete Pod orders-2 (template GOOD is not HASH)]
- name: a new template - the leader last, after it handed over
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, 2, 3]
  voters: [1, 2, 3]
  actions: ["transfer from 1 to 2 (its pod is next)"]
- name: a new template - one that was taken must be back first
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, template_hash: GOOD}, {serial: 3, ready: false}]
  voters: [1, 2, 3]
  silent: [3]
  blocked: [RolloutWaits]
- name: a new template for a single member - it goes alone
  spec: {replicas: 1}
  latch: {nextMemberSerial: 2}
  claims: [1]
  pods: [{serial: 1, template_hash: GOOD}]
  voters: [1]
  actions: [delete Pod orders-1 (template GOOD is not HASH)]
- name: a serial that was taken, and whose volume was put aside, is never used
  spec: {replicas: 5}
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3, {serial: 4, quarantined: true, delete_after: 9999999999.0}]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [add_learner 5 if 1/6/987]
- name: four are three voters and a read replica
  spec: {replicas: 4}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: []
- name: a read replica that fell behind is left alone, however long it takes
  spec: {replicas: 4}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  idle_s: {4: 100000.0}
  actions: []
- name: 3 to 4 - added as a read replica, and never promoted
  spec: {replicas: 4}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [add_learner 4 if 1/6/987]
- name: 4 at creation - the fourth keeps its volume and joins when the three are open
  spec: {replicas: 4}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  waiting: [4]
  voters: [1, 2, 3]
  actions: [add_learner 4 if 1/6/987]
- name: 4 at creation - open with three voters, not with four
  spec: {replicas: 4}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  waiting: [4]
  voters: [1, 2, 3]
  open: false
  actions: [open with 3 voters]
- name: 4 to 5 - the read replica gets a vote, and four voters are only passed through
  spec: {replicas: 5}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [promote 4 if 1/6/987]
- name: 4 to 5 - the read replica votes, the fifth member is next
  spec: {replicas: 5}
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3, 4]
  actions: [add_learner 5 if 1/6/987]
- name: 5 to 4 - two votes fewer, not one
  spec: {replicas: 4}
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3, 4]
  actions: [remove 4 if 1/6/987]
- name: 5 to 4 - then a read replica
  spec: {replicas: 4}
  latch: {nextMemberSerial: 7}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [add_learner 4 if 1/6/987]
- name: 8 to 6 - read replicas leave before voters, the broken one first
  spec: {replicas: 6}
  latch: {nextMemberSerial: 9}
  claims: [1, 2, 3, 4, 5, 6, 7, 8]
  pods: [1, 2, 3, 4, 5, 6, 7, 8]
  voters: [1, 2, 3, 4, 5]
  learners: [6, 7, 8]
  silent: [7]
  actions: [remove 7 if 1/6/987]
- name: 8 to 6 - of well ones the youngest
  spec: {replicas: 6}
  latch: {nextMemberSerial: 9}
  claims: [1, 2, 3, 4, 5, 6, 7, 8]
  pods: [1, 2, 3, 4, 5, 6, 7, 8]
  voters: [1, 2, 3, 4, 5]
  learners: [6, 7, 8]
  actions: [remove 8 if 1/6/987]
- name: 3 to 8 - a second read replica is added while the first catches up
  spec: {replicas: 8}
  latch: {nextMemberSerial: 8}
  claims: [1, 2, 3, 4, 5, 6]
  pods: [1, 2, 3, 4, 5, 6]
  voters: [1, 2, 3, 4, 5]
  learners: [6]
  behind: [6]
  actions: [add_learner 7 if 1/6/987]
- name: 3 to 8 - but not while somebody is on the way to a vote
  spec: {replicas: 8}
  latch: {nextMemberSerial: 8}
  claims: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3, 4]
  learners: [5]
  behind: [5]
  blocked: [CatchingUp]
- name: fewer votes are asked for - the fourth and fifth leave, and come back as read replicas
  spec: {replicas: 5, maxVoters: 3}
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3, 4, 5]
  actions: [remove 5 if 1/6/987]
- name: more votes are asked for - the read replica that has caught up is first
  spec: {replicas: 5, maxVoters: 5}
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3, 4, 5]
  pods: [1, 2, 3, 4, 5]
  voters: [1, 2, 3]
  learners: [4, 5]
  behind: [4]
  actions: [promote 5 if 1/6/987]
- name: 5 to 3 - the youngest of the fullest zone leaves
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 3, 4, 5]
  pods: [{serial: 1, node: "0"}, {serial: 2, node: "1"}, {serial: 3, node: "2"}, {serial: 4, node: "3"}, {serial: 5, node: "4"}]
  nodes: [{zone: a}, {zone: b}, {zone: b}, {zone: b}, {zone: c}]
  voters: [1, 2, 3, 4, 5]
  actions: [remove 4 if 1/6/987]
- name: 5 to 3 - a lost one leaves before one that is only silent
  latch: {nextMemberSerial: 6}
  claims: [1, 2, 4, 5]
  pods: [1, 2, 4, 5]
  voters: [1, 2, 3, 4, 5]
  silent: [5]
  actions: [remove 3 if 1/6/987]
- name: a read replica whose claim is gone is taken out, and not given an empty volume
  spec: {replicas: 4}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  actions: [remove 4 if 1/6/987]
- name: an emptied read replica is taken out
  spec: {replicas: 4}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, 4]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  waiting: [4]
  actions: [remove 4 if 1/6/987]
- name: a lost read replica is left to a person where healing is off
  spec: {replicas: 4, selfHealing: {enabled: false}}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, {serial: 4, phase: Lost}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  silent: [4]
  blocked: [ReplaceBlocked]
- name: a learner whose volume is gone is dropped at once, and made again under a new id
  spec: {replicas: 5}
  latch: {nextMemberSerial: 5}
  claims: [1, 2, 3, {serial: 4, phase: Lost}]
  pods: [1, 2, 3, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  actions: [remove 4 if 1/6/987]
- name: one voter less - one is silent, and one that is heard can be spared
  spec: {replicas: 1}
  claims: [1, {serial: 2, deleting: true}, 3]
  pods: [1, 2, {serial: 3, ready: false}]
  voters: [1, 2, 3]
  silent: [3]
  actions: [remove 3 if 1/6/987]
