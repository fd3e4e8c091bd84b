# Each case: what is there -> what the next pass does. See test_cases.py for the shorthand.
- name: nothing at all - the identity is drawn first
  actions: ["persist identity (bootstrap member 1, next member ID 4)"]
  rule: ensure_identity
- name: latched in status - then in the ConfigMap
  identity: {bootstrapped: false}
  map: none
  actions: ["create ConfigMap orders-identity"]
- name: latched twice - objects next, no pod yet
  identity: {bootstrapped: false}
  objects: none
  actions:
    - create CA orders-ca
    - create root secret orders-root
    - apply Service orders
    - apply Service orders-read
    - apply Service orders-leader
    - apply Service orders-members
    - apply PodDisruptionBudget orders
- name: objects are there - volumes next
  identity: {bootstrapped: false}
  actions:
    - create PersistentVolumeClaim data-orders-1
    - create PersistentVolumeClaim data-orders-2
    - create PersistentVolumeClaim data-orders-3
- name: volumes are there - all pods at once
  identity: {bootstrapped: false}
  pvcs: [1, 2, 3]
  actions: [create Pod orders-1, create Pod orders-2, create Pod orders-3]
- name: the seed has no address yet - nobody else is told to form the cluster
  identity: {bootstrapped: false}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [2, 3]
  blocked: [Bootstrapping]
- name: the seed waits - it alone is told
  identity: {bootstrapped: false}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [1, 2, 3]
  actions: [initialize cluster on member 1]
- name: the seed says that it formed the cluster - stored before anything else
  identity: {bootstrapped: false}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [2, 3]
  voters: [1]
  actions: ["persist identity (bootstrapped, next member ID 4)"]
- name: bootstrapped, one voter - the next member_id joins, not a new one
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [2, 3]
  voters: [1]
  open: false
  actions: [add_learner member 2 (if configuration is 1/6/987)]
- name: the learner has caught up - promoted
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [3]
  voters: [1]
  learners: [2]
  open: false
  actions: [promote member 2 (if configuration is 1/6/987)]
- name: the learner is behind - waited for, and nobody else is added
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [3]
  voters: [1]
  learners: [2]
  behind: [2]
  open: false
  blocked: [CatchingUp]
- name: three voters - open
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  open: false
  actions: [enable writes with 3 voters]
- name: bootstrapped, and the volume of the seed is empty - never a second init
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [1, 2, 3]
  blocked: [VolumeLost]
- name: status says no, the ConfigMap says yes - no init; what was once true stays true
  identity: {bootstrapped: false}
  map: {bootstrapped: true}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 4)"]
- name: status was wiped - rebuilt from the ConfigMap
  identity: none
  map: {bootstrapped: true}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 4)"]
- name: status and ConfigMap name two clusters - stop
  map: {clusterID: ffffffffffffffffffffffffffffffff, bootstrapped: true}
  pvcs: [1, 2, 3]
  blocked: [IdentityMismatch]
- name: a member says another cluster - stop
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  says: ffffffffffffffffffffffffffffffff
  blocked: [IdentityMismatch]
- name: volumes of a former resource - stop, and touch nothing
  identity: none
  map: none
  pvcs: [1, 2]
  pvc_cluster_uid: former
  blocked: [OrphanedVolumes]
- name: a member_id was taken in the ConfigMap only - it stays taken
  identity: {nextMemberID: 4}
  map: {nextMemberID: 5}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
