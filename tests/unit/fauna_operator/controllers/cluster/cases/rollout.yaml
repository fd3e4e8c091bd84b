# A change of what members run. GOOD is the hash of what ran before, HASH of what is asked now.
- name: a rollout - the first is Ready, but not for long enough
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  ready_s: {2: 5.0}
  blocked: [WaitingForMember]
- name: a rollout - the first is Ready for long enough, the next goes
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  ready_s: {2: 15.0}
  actions: [delete Pod orders-3 (update from template GOOD to HASH)]
- name: a rollout - read replicas go before voters
  spec: {replicas: 4}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, 4]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, {member_id: 4, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4]
  actions: [delete Pod orders-4 (update from template GOOD to HASH)]
- name: a rollout - a broken pod goes first, whoever else is away
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD, ready: false}]
  voters: [1, 2, 3]
  silent: [3]
  actions: [delete Pod orders-3 (update from template GOOD to HASH)]
- name: a rollout - one that is slow to become Ready is waited for
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 899.0}
  blocked: [WaitingForMember]
- name: a rollout - one that is too slow ends it
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 901.0}
  actions: ["record failed template (orders-2 did not become Ready with template HASH)"]
- name: a rollout that failed - the member gets the last good template back
  templates: {good: GOOD, failed: HASH}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 901.0}
  actions: ["delete Pod orders-2 (did not become Ready, and its template changed)"]
  blocked: [RolloutStuck]
- name: a leader that misses one answer - nobody is stopped for being slow
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false, template_hash: GOOD}, {member_id: 3, ready: false, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [1]
  since_leader_s: 3.0
  unready_s: {2: 1000.0, 3: 1000.0}
  actions: []
  blocked: [NoLeader]
- name: a rollout that failed - at once where the kubelet says that it cannot start
  templates: {good: GOOD, failed: HASH}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false, waiting: ImagePullBackOff}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  actions: ["delete Pod orders-2 (cannot start, and its template changed)"]
  blocked: [RolloutStuck]
- name: a rollout that failed - those that are well with it are left alone, as are the others
  templates: {good: GOOD, failed: HASH}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  blocked: [RolloutStuck]
- name: a rollout that failed - a pod that is missing comes back with what was good
  templates: {good: GOOD, failed: HASH}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  actions: [create Pod orders-2]
  blocked: [RolloutStuck]
- name: a rollout that failed, and another spec - the new one is tried
  templates: {good: GOOD, failed: a-third}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: a-third}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  actions: [delete Pod orders-2 (update from template a-third to HASH)]
- name: a rollout that failed, and the spec went back - all is well, the failure is forgotten
  templates: {good: HASH, failed: a-third}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [record good template (all members are Ready with it)]
- name: a rollout that ended - its template is the good one from now on
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [record good template (all members are Ready with it)]
- name: a rollout that ended - not before all have been Ready for a while
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  ready_s: {3: 1.0}
  actions: []
- name: a first template that never worked is nobody's failure - there is nothing to go back to
  templates: {}
  pvcs: [1, 2, 3]
  pods: [1, {member_id: 2, ready: false}, 3]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 10000.0}
  actions: []
- name: not Ready on a node that is not well - the template is not to blame
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false, node: "1"}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  nodes: [true, false, true]
  unready_s: {2: 901.0}
  blocked: [WaitingForMember]
- name: not Ready because its volume is gone - the template is not to blame
  templates: {good: GOOD}
  pvcs: [1, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 901.0}
  actions: ["persist identity (bootstrapped, next member ID 5)"]
- name: nobody leads and the only member does not start - it gets the last good template back
  spec: {replicas: 1}
  identity: {nextMemberID: 2}
  templates: {good: GOOD, failed: HASH}
  pvcs: [1]
  pods: [{member_id: 1, ready: false}]
  unready_s: {1: 901.0}
  actions: ["delete Pod orders-1 (did not become Ready, and its template changed)"]
  blocked: [RolloutStuck]
- name: a rollout waits for a scale that is under way
  spec: {replicas: 5}
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, 4]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  blocked: [CatchingUp]
- name: the heir is who has most of the log
  templates: {good: GOOD}
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, 2, 3]
  voters: [1, 2, 3]
  match: {3: 101}
  actions: ["transfer leadership from member 1 to 3 (the leader is next in the rollout)"]
- name: one that left during a rollout is not Ready any more - nobody blames the template
  identity: {nextMemberID: 5}
  templates: {good: GOOD}
  pvcs: [1, 2, 3, 4]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, ready: false}, 3, 4]
  voters: [1, 3, 4]
  unready_s: {2: 901.0}
  actions: [delete Pod orders-2 (not in configuration 1/6/987)]
- name: the last one is not Ready, and the old version cannot read the data any more - no way back
  templates: {good: GOOD}
  feature_level: 2
  pvcs: [1, 2, 3]
  pods: [1, 2, {member_id: 3, ready: false}]
  voters: [1, 2, 3]
  silent: [3]
  unready_s: {3: 901.0}
  blocked: [RolloutStuck]
