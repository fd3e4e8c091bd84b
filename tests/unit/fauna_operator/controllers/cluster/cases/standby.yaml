# Demotion, promotion and reseeding. plan/test_cases.py describes the keys.
- name: a standby that follows its source needs nothing
  <<: &healthy {pods: [1, 2, 3], pvcs: [1, 2, 3], voters: [1, 2, 3]}
  spec:
    standby:
      source: &source {clusterName: east/orders, storage: {s3: {bucket: east}}}
  standby: &following {source: folder, replay: {state: replaying}}
- name: a new standby is seeded before any pod starts
  identity: {bootstrapped: false}
  pvcs: [1, 2, 3]
  spec: {standby: {source: *source}}
  actions: [create Job orders-init-restore]
- name: a standby is opened like any cluster
  <<: *healthy
  open: false
  spec: {standby: {source: *source}}
  standby: *following
  actions: [enable writes with 3 voters]
- name: a standby without a replayer is not ready
  <<: *healthy
  spec: {standby: {source: *source}}
  standby: {source: folder, replay: {state: replaying, age_ms: 60000}}
  blocked: [NoReplayer]

- name: adding spec.standby demotes a primary
  <<: *healthy
  spec:
    standby: {}
    backup: &archived {storage: {s3: {bucket: own}}, archive: {enabled: true}}
  actions: [demote the cluster]
- name: a primary without an archive is not demoted
  <<: *healthy
  spec: {standby: {}}
  blocked: [DemotionRefused]
- name: the token waits for the archiver
  <<: *healthy
  spec: {standby: {}, backup: *archived}
  standby: &demoted {source: "", index: 50, token: t}
  archived_index: 49
  blocked: [ArchivingDemotion]
- name: a demoted cluster is ready once its demotion is archived
  <<: *healthy
  spec: {standby: {}, backup: *archived}
  standby: *demoted
  archived_index: 50
- name: restored data is demoted before it is opened, even without spec.standby
  <<: *healthy
  open: false
  status: {role: Standby}
  actions: [demote the cluster]
- name: a new cluster with an old promotion in its spec is demoted before it is opened
  <<: *healthy
  open: false
  spec: {standby: {promote: {confirm: standby-00000000, acceptDataLoss: true}}}
  actions: [demote the cluster]

- name: a confirmed request promotes
  <<: *healthy
  spec: {standby: {source: *source, promote: &promote {confirm: CODE, token: t}}}
  standby: *following
  actions: [promote the cluster]
- name: a promotion comes before the replacement of a lost member
  pods: [1, 2]
  pvcs: [1, 2]
  voters: [1, 2, 3]
  spec: {standby: {source: *source, promote: *promote}}
  standby: *following
  actions: [promote the cluster]
- name: a standby is opened before it is promoted
  <<: *healthy
  open: false
  spec: {standby: {source: *source, promote: *promote}}
  standby: *following
  actions: [enable writes with 3 voters]
  blocked: [PromotionPending]
- name: a request with another code does not promote
  <<: *healthy
  spec: {standby: {source: *source, promote: {confirm: standby-00000000, token: t}}}
  standby: *following
  blocked: [PromotionNotConfirmed]
- name: removing spec.standby does not promote
  <<: *healthy
  standby: *following
  blocked: [PromotionNotConfirmed]

- name: a promoted cluster is backed up
  <<: *healthy
  spec: {standby: {source: *source, promote: *promote}, backup: *archived}
  promotion: &promoted {ts: 2000000, last_ts: 1000000}
  actions: [create FaunaBackup orders-promoted-a1d56878]
- name: an old manifest neither demotes nor reseeds a promoted cluster
  <<: *healthy
  spec: {standby: {source: *source, reseed: {afterGap: true, confirm: CODE, discardWrites: true}}}
  promotion: *promoted
  replay_gap_s: 1000
  blocked: [DemotionNotConfirmed]
- name: a confirmed request demotes a promoted cluster
  <<: *healthy
  spec: {standby: {demote: {confirm: CODE}, promote: *promote}, backup: *archived}
  promotion: *promoted
  actions: [demote the cluster]

- name: a confirmed request reseeds
  <<: *healthy
  spec: {standby: {source: *source, reseed: {confirm: CODE}}}
  standby: *following
  actions: [create FaunaRestore orders-6f1c2b0e-1-seed]
- name: a reseed needs no leader
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  status: {role: Standby, standby: {archive: folder}}
  spec: {standby: {source: *source, reseed: {confirm: CODE}}}
  actions: [create FaunaRestore orders-6f1c2b0e-1-seed]
- name: a reseed does not discard the cluster's own writes
  <<: *healthy
  spec: {standby: {source: *source, reseed: {confirm: CODE}}}
  standby: &diverged {source: "", replay: {state: diverged}}
  blocked: [ReseedRefused, Diverged]
- name: a reseed discards the cluster's own writes with consent
  <<: *healthy
  spec: {standby: {source: *source, reseed: {confirm: CODE, discardWrites: true}}}
  standby: *diverged
  actions: [create FaunaRestore orders-6f1c2b0e-1-seed]
- name: a lasting gap causes a reseed if the spec allows that
  <<: *healthy
  spec: {standby: {source: *source, reseed: {afterGap: true}}}
  standby: &gap {source: folder, replay: {state: archive_gap, has_later_backup: true}}
  replay_gap_s: 61
  actions: [create FaunaRestore orders-6f1c2b0e-1-seed]
- name: a recent gap is only reported
  <<: *healthy
  spec: {standby: {source: *source, reseed: {afterGap: true}}}
  standby: *gap
  replay_gap_s: 59
  blocked: [ArchiveGap]
- name: by default, a gap is only reported
  <<: *healthy
  spec: {standby: {source: *source}}
  standby: *gap
  replay_gap_s: 1000
  blocked: [ArchiveGap]
- name: a gap never discards the cluster's own writes
  <<: *healthy
  spec: {standby: {source: *source, reseed: {afterGap: true, discardWrites: true}}}
  standby: {source: "", replay: {state: archive_gap, has_later_backup: true}}
  replay_gap_s: 1000
  blocked: [ArchiveGap]
- name: a promotion takes precedence over a reseed
  <<: *healthy
  spec: {standby: {source: *source, reseed: {afterGap: true}, promote: *promote}}
  standby: *gap
  replay_gap_s: 1000
  actions: [promote the cluster]
