# A change of what members run. GOOD is the hash of what ran before, HASH of what is asked now.
- name: a rollout - the first is Ready, but not for long enough
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, 2, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  ready_s: {2: 5.0}
  blocked: [RolloutWaits]
- name: a rollout - the first is Ready for long enough, the next goes
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, 2, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  ready_s: {2: 15.0}
  actions: [delete Pod orders-3 (template GOOD is not HASH)]
- name: a rollout - read replicas go before voters
  spec: {replicas: 4}
  latch: {nextMemberSerial: 5}
  templates: {good: GOOD}
  claims: [1, 2, 3, 4]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, template_hash: GOOD}, {serial: 3, template_hash: GOOD}, {serial: 4, template_hash: GOOD}]
  voters: [1, 2, 3]
  learners: [4]
  actions: [delete Pod orders-4 (template GOOD is not HASH)]
- name: a rollout - a broken pod goes first, whoever else is away
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, template_hash: GOOD}, {serial: 3, template_hash: GOOD, ready: false}]
  voters: [1, 2, 3]
  silent: [3]
  actions: [delete Pod orders-3 (template GOOD is not HASH)]
- name: a rollout - one that is slow to become Ready is waited for
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, ready: false}, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 899.0}
  blocked: [RolloutWaits]
- name: a rollout - one that is too slow ends it
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, ready: false}, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 901.0}
  actions: ["remember that orders-2 did not become Ready with HASH"]
- name: a rollout that failed - the member gets the last good template back
  templates: {good: GOOD, failed: HASH}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, ready: false}, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 901.0}
  actions: ["delete Pod orders-2 (did not become Ready, and its template changed)"]
  blocked: [RolloutStuck]
- name: a leader that misses one answer - nobody is stopped for being slow
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, ready: false, template_hash: GOOD}, {serial: 3, ready: false, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [1]
  leader_silent_s: 3.0
  unready_s: {2: 1000.0, 3: 1000.0}
  actions: []
  blocked: [NoLeader]
- name: a rollout that failed - at once where the kubelet says that it cannot start
  templates: {good: GOOD, failed: HASH}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, ready: false, waiting: ImagePullBackOff}, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  actions: ["delete Pod orders-2 (cannot start, and its template changed)"]
  blocked: [RolloutStuck]
- name: a rollout that failed - those that are well with it are left alone, as are the others
  templates: {good: GOOD, failed: HASH}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, 2, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  blocked: [RolloutStuck]
- name: a rollout that failed - a pod that is missing comes back with what was good
  templates: {good: GOOD, failed: HASH}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  actions: [create Pod orders-2]
  blocked: [RolloutStuck]
- name: a rollout that failed, and another spec - the new one is tried
  templates: {good: GOOD, failed: a-third}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, template_hash: a-third}, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  actions: [delete Pod orders-2 (template a-third is not HASH)]
- name: a rollout that failed, and the spec went back - all is well, the failure is forgotten
  templates: {good: HASH, failed: a-third}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [remember the template that all run]
- name: a rollout that ended - its template is the good one from now on
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [remember the template that all run]
- name: a rollout that ended - not before all have been Ready for a while
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  ready_s: {3: 1.0}
  actions: []
- name: a first template that never worked is nobody's failure - there is nothing to go back to
  templates: {}
  claims: [1, 2, 3]
  pods: [1, {serial: 2, ready: false}, 3]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 10000.0}
  actions: []
- name: not Ready on a node that is not well - the template is not to blame
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, ready: false, node: "1"}, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  nodes: [true, false, true]
  unready_s: {2: 901.0}
  blocked: [RolloutWaits]
- name: not Ready because its volume is gone - the template is not to blame
  templates: {good: GOOD}
  claims: [1, 3]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, ready: false}, {serial: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  silent: [2]
  unready_s: {2: 901.0}
  actions: ["latch bootstrapped, next serial 5"]
- name: nobody leads and the only member does not start - it gets the last good template back
  spec: {replicas: 1}
  latch: {nextMemberSerial: 2}
  templates: {good: GOOD, failed: HASH}
  claims: [1]
  pods: [{serial: 1, ready: false}]
  unready_s: {1: 901.0}
  actions: ["delete Pod orders-1 (did not become Ready, and its template changed)"]
  blocked: [RolloutStuck]
- name: a rollout waits for a scale that is under way
  spec: {replicas: 5}
  latch: {nextMemberSerial: 5}
  templates: {good: GOOD}
  claims: [1, 2, 3, 4]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, template_hash: GOOD}, {serial: 3, template_hash: GOOD}, 4]
  voters: [1, 2, 3]
  learners: [4]
  behind: [4]
  blocked: [CatchingUp]
- name: the heir is who has most of the log
  templates: {good: GOOD}
  claims: [1, 2, 3]
  pods: [{serial: 1, template_hash: GOOD}, 2, 3]
  voters: [1, 2, 3]
  match: {3: 101}
  actions: ["transfer from 1 to 3 (its pod is next)"]
- name: one that left during a rollout is not Ready any more - nobody blames the template
  latch: {nextMemberSerial: 5}
  templates: {good: GOOD}
  claims: [1, 2, 3, 4]
  pods: [{serial: 1, template_hash: GOOD}, {serial: 2, ready: false}, 3, 4]
  voters: [1, 3, 4]
  unready_s: {2: 901.0}
  actions: [delete Pod orders-2 (not in configuration 1/6/987)]
- name: the last one is not Ready, and the old version cannot read the data any more - no way back
  templates: {good: GOOD}
  feature_level: 2
  claims: [1, 2, 3]
  pods: [1, 2, {serial: 3, ready: false}]
  voters: [1, 2, 3]
  silent: [3]
  unready_s: {3: 901.0}
  blocked: [RolloutStuck]
