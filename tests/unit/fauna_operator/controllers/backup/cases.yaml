# Each case: what is there -> what the next pass does. See test_cases.py for the shorthand.
- name: nothing yet - held before there are data
  held: false
  actions: [hold]
- name: nothing to delete with it - not held
  spec: {deletionPolicy: Retain}
  held: false
  actions: [begin one-12345678 at s3://backups/CLUSTER/one-12345678]
- name: held - latched before there is a Job
  actions: [begin one-12345678 at s3://backups/CLUSTER/one-12345678]
- name: its own store wins over the cluster's
  spec: {storage: {pvc: {claimName: nas, subPath: a}}}
  actions: [begin one-12345678 at pvc://nas/a/CLUSTER/one-12345678]
- name: no cluster
  seen: {cluster: null}
  waits: NoCluster
- name: a cluster without identity
  cluster: {cluster_id: ""}
  waits: NoMembers
- name: nowhere to put it
  cluster: {storage: null}
  waits: NoStorage
- name: no majority
  cluster: {available: false}
  waits: ClusterUnavailable
- name: no majority, asked to try anyway
  spec: {allowUnhealthyCluster: true}
  cluster: {available: false}
  actions: [begin one-12345678 at s3://backups/CLUSTER/one-12345678]
- name: credentials are missing
  seen: {missing: there is no Secret s3}
  waits: NotReachable
- name: another backup of the cluster runs
  seen: {running: [two]}
  waits: Waiting
- name: it waited for longer than it may
  age_s: 21601
  seen: {running: [two]}
  actions: ["fail (not begun within 6h: FaunaBackup two is running)"]
- name: begun - a Job makes it
  begun_s: 5
  actions: [create Job one-backup]
- name: begun, the Job was deleted and its pod still writes
  begun_s: 5
  seen: {pods: 1}
  waits: Running
- name: begun, and the cluster is gone before there was a Job
  begun_s: 5
  seen: {cluster: null}
  actions: [fail (FaunaCluster orders is gone)]
- name: begun too long ago, without a Job
  begun_s: 21601
  actions: [fail (not done within 6h)]
- name: the Job runs, the cluster may go
  begun_s: 5
  run: {state: Running}
  seen: {cluster: null}
  waits: Running
- name: the Job failed - in the command's words
  begun_s: 5
  run: {state: Failed, message: "store: full", failed: 4}
  actions: ["fail (store: full)"]
- name: the Job is complete and said so
  begun_s: 5
  run: {state: Complete, result: {}}
  actions: [complete one-12345678 at index 812]
- name: the Job is complete and its word is lost
  begun_s: 5
  run: {state: Complete}
  actions: ["delete Job one-backup (what it said is lost; it is asked again)"]
- name: the Job speaks of another backup
  begun_s: 5
  run: {state: Complete, result: {backup_id: other}}
  actions: ["fail (one-backup made another backup: other of CLUSTER)"]
- name: the Job did less than was asked
  spec: {verify: Restore}
  begun_s: 5
  run: {state: Complete, result: {verified: checksum}}
  actions: ["fail (one-backup verified it as Checksum, not Restore)"]
- name: the Job did more than was asked
  spec: {verify: None}
  begun_s: 5
  run: {state: Complete, result: {verified: checksum}}
  actions: [complete one-12345678 at index 812]
- name: ended - left alone, whatever is there
  begun_s: 5
  ended: true
  run: {state: Running}
  waits: Completed
- name: deleted, never begun
  deleted_s: 1
  actions: [release (there are no data)]
- name: deleted while it is made - the writer stops first
  begun_s: 5
  deleted_s: 1
  run: {state: Running}
  actions: [delete Job one-backup (the backup is deleted)]
- name: deleted, the writer still ends
  begun_s: 5
  deleted_s: 1
  seen: {pods: 1}
  waits: Deleting
- name: deleted - a Job deletes the data, also without the cluster
  begun_s: 5
  ended: true
  deleted_s: 1
  seen: {cluster: null}
  actions: [create Job one-discard]
- name: deleted while it is restored from
  begun_s: 5
  ended: true
  deleted_s: 1
  seen: {readers: [back]}
  waits: InUse
- name: the data are deleted
  begun_s: 5
  ended: true
  deleted_s: 60
  discard: {state: Complete}
  actions: [release (its data are deleted)]
- name: deleting failed - again
  begun_s: 5
  ended: true
  deleted_s: 60
  discard: {state: Failed, message: "store: refused"}
  actions: ["delete Job one-discard (it failed: store: refused)"]
- name: deleting failed for an hour - the data stay
  begun_s: 5
  ended: true
  deleted_s: 3601
  discard: {state: Failed, message: "store: refused"}
  actions: ["release (its data could not be deleted and stay at s3://backups)"]
- name: deleted while no operator ran - its data are deleted all the same
  begun_s: 5
  ended: true
  deleted_s: 90000
  actions: [create Job one-discard]
- name: deleted without credentials - the data stay
  begun_s: 5
  ended: true
  deleted_s: 1
  seen: {missing: there is no Secret s3}
  actions: [release (there is no Secret s3; the data stay at s3://backups)]
- name: the namespace ends - let go before it is deleted
  begun_s: 5
  run: {state: Running}
  seen: {namespace_ending: true}
  actions: [release (the namespace ends; the data stay at s3://backups)]
- name: the namespace ends, and nothing is held
  held: false
  seen: {namespace_ending: true}
  waits: NamespaceEnds
