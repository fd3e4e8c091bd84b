# Backup planner cases: a state and the expected plan. test_cases.py describes the keys.
- name: new backup gets the finalizer first
  finalizer: false
  actions: [add finalizer]
- name: Retain policy also gets the finalizer, for an incomplete upload
  spec: {deletionPolicy: Retain}
  finalizer: false
  actions: [add finalizer]
- name: completed backup with the Retain policy loses the finalizer
  spec: {deletionPolicy: Retain}
  started_s: 5
  finished: true
  actions: [remove finalizer (no data to delete)]
- name: expired backup gets the finalizer before it is deleted
  spec: {deletionPolicy: Retain}
  started_s: 5
  finished: true
  expired: true
  finalizer: false
  actions: [add finalizer]
- name: expired backup is deleted
  spec: {deletionPolicy: Retain}
  started_s: 5
  finished: true
  expired: true
  actions: [delete FaunaBackup one (it has expired)]
- name: keep on a completed backup is announced before its Job is created
  spec: {keep: true}
  started_s: 5
  finished: true
  finalizer: false
  actions: [set keepMarker to Pending]
- name: deleted backup stays until the store records keep
  spec: {keep: true}
  started_s: 5
  finished: true
  marker: Pending
  deleted_s: 1
  actions: [create Job one-keep]
- name: keep cancels an expiry
  spec: {keep: true}
  started_s: 5
  finished: true
  expired: true
  marker: Stored
  finalizer: false
  actions: [cancel the expiry (spec.keep is true)]
- name: backup is recorded in status before its Job is created
  actions: [start one-af6f5e15 at s3://backups/CLUSTER/one-af6f5e15]
- name: waits for its own store, and never uses the cluster's instead
  spec: {storeRef: {name: nas}}
  blocked: StoreNotFound
- name: backup storage overrides cluster storage
  spec: {storeRef: {name: nas}}
  store: {pvc: {claimName: nas, subPath: a}}
  actions: [start one-af6f5e15 at pvc://nas/a/CLUSTER/one-af6f5e15]
- name: waits for a missing cluster
  observed: {cluster: null}
  blocked: NoCluster
- name: waits for a cluster without an ID
  cluster: {cluster_id: ""}
  blocked: NoMembers
- name: waits for storage to be configured
  cluster: {storage: null, root_storage: null}
  blocked: NoStorage
- name: waits for an unavailable cluster
  cluster: {available: false}
  blocked: ClusterUnavailable
- name: waits for a hibernated cluster even with allowUnhealthyCluster
  spec: {allowUnhealthyCluster: true}
  cluster: {available: false, hibernated: true}
  blocked: ClusterHibernated
- name: allowUnhealthyCluster starts without a majority
  spec: {allowUnhealthyCluster: true}
  cluster: {available: false}
  actions: [start one-af6f5e15 at s3://backups/CLUSTER/one-af6f5e15]
- name: waits for missing credentials
  observed: {missing: Secret s3 not found}
  blocked: DependencyMissing
- name: waits for another backup of the same cluster
  observed: {running_backups: [two]}
  blocked: Waiting
- name: fails when it does not start within the timeout
  age_s: 21601
  observed: {running_backups: [two]}
  actions: ["fail (could not start within 6h: FaunaBackup two is running)"]
- name: started backup creates its Job
  started_s: 5
  actions: [create Job one-backup]
- name: waits for the running pod of a deleted Job
  started_s: 5
  observed: {active_pods: [{metadata: {}}]}
  blocked: Running
- name: fails when the cluster is deleted before the Job exists
  started_s: 5
  observed: {cluster: null}
  actions: [fail (FaunaCluster orders was deleted)]
- name: fails when the timeout expires without a Job
  started_s: 21601
  actions: [fail (did not finish within 6h)]
- name: running Job continues after the cluster is deleted
  started_s: 5
  run: {state: Running}
  observed: {cluster: null}
  blocked: Running
- name: failed Job fails the backup with its message
  started_s: 5
  run: {state: Failed, message: "store: full", failed: 4}
  actions: ["fail (store: full)"]
- name: completed Job with a result completes the backup
  started_s: 5
  run: {state: Complete, result: {}}
  actions: [complete one-af6f5e15 at index 812]
- name: completed Job without a result is rerun
  started_s: 5
  run: {state: Complete}
  actions: ["delete Job one-backup (its result is no longer available; running it again)"]
- name: fails when the Job reports another backup ID
  started_s: 5
  run: {state: Complete, result: {backup_id: other}}
  actions: ["fail (Job one-backup reported a different backup: other of cluster CLUSTER)"]
- name: fails when verification is weaker than requested
  spec: {verify: Restore}
  started_s: 5
  run: {state: Complete, result: {verified: checksum}}
  actions: ["fail (Job one-backup verified at level Checksum, not Restore)"]
- name: accepts verification that is stronger than requested
  spec: {verify: None}
  started_s: 5
  run: {state: Complete, result: {verified: checksum}}
  actions: [complete one-af6f5e15 at index 812]
- name: finished backup ignores its Job
  started_s: 5
  finished: true
  run: {state: Running}
  blocked: Completed
- name: deletion - unstarted backup is released immediately
  deleted_s: 1
  actions: [remove finalizer (the backup never started)]
- name: deletion - running Job is deleted first
  started_s: 5
  deleted_s: 1
  run: {state: Running}
  actions: [delete Job one-backup (the backup is being deleted)]
- name: deletion - waits for the backup pod to terminate
  started_s: 5
  deleted_s: 1
  observed: {active_pods: [{metadata: {}}]}
  blocked: Deleting
- name: deletion - a Job deletes the data even without the cluster
  started_s: 5
  finished: true
  deleted_s: 1
  observed: {cluster: null}
  actions: [create Job one-delete]
- name: deletion - waits for a restore that reads the backup
  started_s: 5
  finished: true
  deleted_s: 1
  observed: {restores: [FaunaRestore back]}
  blocked: InUse
- name: deletion - released after the data is deleted
  started_s: 5
  finished: true
  deleted_s: 60
  discard: {state: Complete}
  actions: [remove finalizer (the data was deleted)]
- name: deletion - failed Job is retried
  started_s: 5
  finished: true
  deleted_s: 60
  discard: {state: Failed, message: "store: refused"}
  actions: ["delete Job one-delete (the Job failed: store: refused)"]
- name: deletion - data is retained after an hour of failures
  started_s: 5
  finished: true
  deleted_s: 3601
  discard: {state: Failed, message: "store: refused"}
  actions: ["remove finalizer (deleting the data failed (store: refused); the data is retained at s3://backups)"]
- name: deletion - data is deleted even after a long operator outage
  started_s: 5
  finished: true
  deleted_s: 90000
  actions: [create Job one-delete]
- name: deletion - data is retained without credentials
  started_s: 5
  finished: true
  deleted_s: 1
  observed: {missing: Secret s3 not found}
  actions: [remove finalizer (Secret s3 not found; the data is retained at s3://backups)]
- name: terminating namespace - finalizer is removed before deletion
  started_s: 5
  run: {state: Running}
  observed: {namespace_terminating: true}
  actions: [remove finalizer (the namespace is terminating; the data is retained at s3://backups)]
- name: terminating namespace - finalizer is not added
  finalizer: false
  observed: {namespace_terminating: true}
  blocked: NamespaceTerminating
