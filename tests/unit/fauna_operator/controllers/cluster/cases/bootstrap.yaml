# Each case: what is there -> what the next pass does. See test_cases.py for the shorthand.
- name: nothing at all - the identity is drawn first
  actions: ["latch seed 1, next serial 4"]
  rule: settle_identity
- name: latched in status - then in the ConfigMap
  latch: {bootstrapped: false}
  map: none
  actions: ["create ConfigMap orders-identity"]
- name: latched twice - objects next, no pod yet
  latch: {bootstrapped: false}
  objects: none
  actions:
    - make authority orders-ca
    - make root secret orders-root
    - apply Service orders
    - apply Service orders-read
    - apply Service orders-leader
    - apply Service orders-members
    - apply PodDisruptionBudget orders
- name: objects are there - volumes next
  latch: {bootstrapped: false}
  actions:
    - create PersistentVolumeClaim data-orders-1
    - create PersistentVolumeClaim data-orders-2
    - create PersistentVolumeClaim data-orders-3
- name: volumes are there - all pods at once
  latch: {bootstrapped: false}
  claims: [1, 2, 3]
  actions: [create Pod orders-1, create Pod orders-2, create Pod orders-3]
- name: the seed has no address yet - nobody else is told to form the cluster
  latch: {bootstrapped: false}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [2, 3]
  blocked: [Bootstrapping]
- name: the seed waits - it alone is told
  latch: {bootstrapped: false}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [1, 2, 3]
  actions: [init 1]
- name: the seed says that it formed the cluster - stored before anything else
  latch: {bootstrapped: false}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [2, 3]
  voters: [1]
  actions: ["latch bootstrapped, next serial 4"]
- name: bootstrapped, one voter - the next serial joins, not a new one
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [2, 3]
  voters: [1]
  open: false
  actions: [add_learner 2 if 1/6/987]
- name: the learner has caught up - promoted
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [3]
  voters: [1]
  learners: [2]
  open: false
  actions: [promote 2 if 1/6/987]
- name: the learner is behind - waited for, and nobody else is added
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [3]
  voters: [1]
  learners: [2]
  behind: [2]
  open: false
  blocked: [CatchingUp]
- name: three voters - open
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  open: false
  actions: [open with 3 voters]
- name: bootstrapped, and the volume of the seed is empty - never a second init
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [1, 2, 3]
  blocked: [VolumeLost]
- name: status says no, the ConfigMap says yes - no init; what was once true stays true
  latch: {bootstrapped: false}
  map: {bootstrapped: true}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [1, 2, 3]
  actions: ["latch bootstrapped, next serial 4"]
- name: status was wiped - rebuilt from the ConfigMap
  latch: none
  map: {bootstrapped: true}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["latch bootstrapped, next serial 4"]
- name: status and ConfigMap name two clusters - stop
  map: {clusterID: ffffffffffffffffffffffffffffffff, bootstrapped: true}
  claims: [1, 2, 3]
  blocked: [IdentityDisagrees]
- name: a member says another cluster - stop
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  says: ffffffffffffffffffffffffffffffff
  blocked: [IdentityDisagrees]
- name: volumes of a former resource - stop, and touch nothing
  latch: none
  map: none
  claims: [1, 2]
  claim_uid: former
  blocked: [VolumesOfFormerCluster]
- name: a serial was taken in the ConfigMap only - it stays taken
  latch: {nextMemberSerial: 4}
  map: {nextMemberSerial: 5}
  claims: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["latch bootstrapped, next serial 5"]
