# Bootstrap and cluster identity. plan/test_cases.py describes the keys.
- name: new cluster persists its identity first
  actions: ["persist identity (bootstrap member 1, next member ID 4)"]
  rule: ensure_identity
- name: identity in status is copied to the ConfigMap
  identity: {bootstrapped: false}
  map: none
  actions: ["create ConfigMap orders-identity"]
- name: Secrets are created first
  identity: {bootstrapped: false}
  objects: none
  actions:
    - create CA orders-ca
    - create root secret orders-root
- name: Services and policies are created before pods
  identity: {bootstrapped: false}
  objects: secrets
  actions:
    - apply Service orders
    - apply Service orders-read
    - apply Service orders-leader
    - apply Service orders-members
    - apply PodDisruptionBudget orders
    - apply NetworkPolicy orders-members
    - apply ConfigMap orders-ca
- name: PVCs are created after Secrets and Services
  identity: {bootstrapped: false}
  actions:
    - create PersistentVolumeClaim data-orders-1
    - create PersistentVolumeClaim data-orders-2
    - create PersistentVolumeClaim data-orders-3
- name: all pods are created at once after the PVCs
  identity: {bootstrapped: false}
  pvcs: [1, 2, 3]
  actions: [create Pod orders-1, create Pod orders-2, create Pod orders-3]
- name: no other member is initialized while the bootstrap member is unreachable
  identity: {bootstrapped: false}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [2, 3]
  blocked: [Bootstrapping]
- name: only the bootstrap member is initialized
  identity: {bootstrapped: false}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [1, 2, 3]
  actions: [initialize cluster on member 1]
- name: completed bootstrap is persisted before any other action
  identity: {bootstrapped: false}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [2, 3]
  voters: [1]
  actions:
    - persist identity (bootstrapped, next member ID 4)
    - apply ConfigMap orders-identity
    - annotate PersistentVolumeClaim data-orders-1 (identity)
    - annotate PersistentVolumeClaim data-orders-2 (identity)
    - annotate PersistentVolumeClaim data-orders-3 (identity)
- name: second member joins under its reserved ID
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [2, 3]
  voters: [1]
  open: false
  actions: [add_learner member 2 (if configuration is 1/6/987)]
- name: caught-up learner is promoted
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [3]
  voters: [1]
  learners: [2]
  open: false
  actions: [promote member 2 (if configuration is 1/6/987)]
- name: lagging learner does not delay the next future voter
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [3]
  voters: [1]
  learners: [2]
  behind: [2]
  open: false
  actions: [add_learner member 3 (if configuration is 1/6/987)]
- name: writes are enabled with three voters
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  open: false
  actions: [enable writes with 3 voters]
- name: empty volumes after bootstrap never cause a second initialization
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [1, 2, 3]
  blocked: [VolumeLost]
- name: bootstrapped flag in the ConfigMap overrides status
  identity: {bootstrapped: false}
  map: {bootstrapped: true}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  waiting: [1, 2, 3]
  actions:
    - persist identity (bootstrapped, next member ID 4)
    - annotate PersistentVolumeClaim data-orders-1 (identity)
    - annotate PersistentVolumeClaim data-orders-2 (identity)
    - annotate PersistentVolumeClaim data-orders-3 (identity)
- name: wiped status is rebuilt from the ConfigMap
  identity: none
  map: {bootstrapped: true}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 4)"]
- name: different cluster IDs in status and ConfigMap block all actions
  map: {clusterID: ffffffffffffffffffffffffffffffff, bootstrapped: true}
  pvcs: [1, 2, 3]
  blocked: [IdentityMismatch]
- name: member that reports another cluster ID blocks all actions
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  reported_cluster_id: ffffffffffffffffffffffffffffffff
  blocked: [IdentityMismatch]
- name: volumes of a former resource without an identity block all actions
  identity: none
  map: none
  pvcs: [1, 2]
  pvc_cluster_uid: former
  blocked: [InconsistentVolumes]
- name: member ID reserved only in the ConfigMap stays reserved
  identity: {nextMemberID: 4}
  map: {nextMemberID: 5}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["persist identity (bootstrapped, next member ID 5)"]
