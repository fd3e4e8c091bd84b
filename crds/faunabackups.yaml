# The FaunaBackup custom resource. Run `make references` after changing it.
# A test checks that the defaults match operator/fauna_operator/model/backups.py.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: faunabackups.fauna.dev
spec:
  group: fauna.dev
  scope: Namespaced
  names:
    kind: FaunaBackup
    listKind: FaunaBackupList
    plural: faunabackups
    singular: faunabackup
    shortNames: [fbackup]
    categories: [all]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Cluster
          type: string
          jsonPath: .spec.clusterRef.name
        - name: Phase
          type: string
          jsonPath: .status.phase
        - name: Reason
          type: string
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Size
          type: string
          jsonPath: .status.size
        - name: Index
          type: integer
          jsonPath: .status.snapshotIndex
        - name: Snapshot
          type: date
          jsonPath: .status.snapshotTime
        - name: Verified
          type: string
          jsonPath: .status.conditions[?(@.type=="Verified")].reason
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Member
          type: string
          priority: 1
          jsonPath: .status.member
        - name: Message
          type: string
          priority: 1
          jsonPath: .status.conditions[?(@.type=="Ready")].message
        - name: URI
          type: string
          priority: 1
          jsonPath: .status.uri
      schema:
        openAPIV3Schema:
          description: >-
            A FaunaBackup is one backup of a FaunaCluster, stored in an object store or on a volume.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: self.metadata.name.size() <= 52
              message: the name must be at most 52 characters long, because Job names are derived
                from it
            - rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              message: the name must not contain dots, because Job names are derived from it
          properties:
            apiVersion:
              description: The API group and version of this resource.
              type: string
            kind:
              description: The kind of this resource.
              type: string
            metadata:
              type: object
            spec:
              description: The backup to take. The spec is immutable.
              type: object
              required: [clusterRef]
              x-kubernetes-validations:
                - rule: self == oldSelf
                  message: spec is immutable; create another FaunaBackup
              properties:
                clusterRef:
                  description: The FaunaCluster to back up.
                  type: object
                  required: [name]
                  properties:
                    name:
                      description: The name of a FaunaCluster in the same namespace.
                      type: string
                      minLength: 1
                      maxLength: 40
                      pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'
                storage:
                  description: >-
                    Where to store the backup. Set exactly one of `s3`, `gcs`, `azure` and `pvc`. If
                    omitted, the cluster's `spec.backup.storage` is used. Any other storage requires
                    `spec.backup.allowStorageOverride` in the cluster.
                  type: object
                  x-kubernetes-validations:
                    - rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.pvc)].exists_one(x, x)'
                      message: storage must set exactly one of s3, gcs, azure and pvc
                  properties:
                    s3:
                      description: A bucket in Amazon S3 or in an S3-compatible object store.
                      type: object
                      required: [bucket]
                      properties:
                        bucket:
                          description: The name of the bucket, which must already exist.
                          type: string
                          minLength: 3
                          maxLength: 63
                          pattern: '^[A-Za-z0-9][-A-Za-z0-9._:]*$'
                        prefix:
                          description: >-
                            The key prefix. A backup is stored under `<prefix>/<cluster ID>/<backup
                            ID>/`.
                          type: string
                          default: ''
                          maxLength: 256
                        region:
                          description: The region of the bucket.
                          type: string
                          default: us-east-1
                          minLength: 1
                          maxLength: 64
                          pattern: '^[-A-Za-z0-9_.]*$'
                        endpoint:
                          description: >-
                            The URL of an S3-compatible server, such as `http://minio.storage.svc:9000`.
                            Leave it empty for Amazon S3.
                          type: string
                          default: ''
                          maxLength: 256
                          x-kubernetes-validations:
                            - rule: self == '' || (isURL(self) && url(self).getScheme() in ['http',
                                'https'])
                              message: endpoint must be a URL that begins with http:// or https://
                        forcePathStyle:
                          description: >-
                            Put the bucket name in the URL path instead of the host name. Most
                            self-hosted servers require this.
                          type: boolean
                          default: false
                        credentials:
                          description: The credentials for the object store.
                          type: object
                          default: {}
                          properties:
                            secretName:
                              description: >-
                                The name of a Secret with the keys `access-key-id` and `secret-access-key`,
                                and optionally `session-token` and `ca.crt`. If empty, the pod
                                uses the credentials that its environment provides.
                              type: string
                              default: ''
                              maxLength: 253
                              pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'
                        endpointCA:
                          description: >-
                            CA certificates to trust for the endpoint, in addition to the system's.
                          type: object
                          required: [name]
                          properties:
                            name:
                              description: The name of a Secret in the same namespace.
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'
                            key:
                              description: >-
                                The key in the Secret that holds the certificates in PEM format.
                              type: string
                              default: ca.crt
                              minLength: 1
                              maxLength: 253
                              pattern: '^[-._a-zA-Z0-9]+$'
                    gcs:
                      description: A bucket in Google Cloud Storage.
                      type: object
                      required: [bucket]
                      properties:
                        bucket:
                          description: The name of the bucket, which must already exist.
                          type: string
                          minLength: 3
                          maxLength: 222
                          pattern: '^[A-Za-z0-9][-A-Za-z0-9._:]*$'
                        prefix:
                          description: >-
                            The key prefix. A backup is stored under `<prefix>/<cluster ID>/<backup
                            ID>/`.
                          type: string
                          default: ''
                          maxLength: 256
                        endpoint:
                          description: >-
                            The URL of a private endpoint or an emulator. Leave it empty for the
                            public endpoint.
                          type: string
                          default: ''
                          maxLength: 256
                          pattern: ^(https?://.+)?$
                        credentials:
                          description: The credentials for the object store.
                          type: object
                          default: {}
                          properties:
                            secretName:
                              description: >-
                                The name of a Secret with a service account key under
                                `service-account.json`. If empty, the pod uses its workload
                                identity.
                              type: string
                              default: ''
                              maxLength: 253
                              pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'
                        endpointCA:
                          description: >-
                            CA certificates to trust for the endpoint, in addition to the system's.
                          type: object
                          required: [name]
                          properties:
                            name:
                              description: The name of a Secret in the same namespace.
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'
                            key:
                              description: >-
                                The key in the Secret that holds the certificates in PEM format.
                              type: string
                              default: ca.crt
                              minLength: 1
                              maxLength: 253
                              pattern: '^[-._a-zA-Z0-9]+$'
                    azure:
                      description: A container in Azure Blob Storage.
                      type: object
                      required: [account, container]
                      properties:
                        account:
                          description: The name of the storage account.
                          type: string
                          minLength: 3
                          maxLength: 24
                          pattern: '^[a-z0-9]+$'
                        container:
                          description: The name of the container, which must already exist.
                          type: string
                          minLength: 3
                          maxLength: 63
                          pattern: '^[-$a-z0-9]+$'
                        prefix:
                          description: >-
                            The key prefix. A backup is stored under `<prefix>/<cluster ID>/<backup
                            ID>/`.
                          type: string
                          default: ''
                          maxLength: 256
                        endpoint:
                          description: >-
                            The URL of the account's blob service. If empty, it is
                            `https://<account>.blob.core.windows.net`.
                          type: string
                          default: ''
                          maxLength: 256
                          pattern: ^(https?://.+)?$
                        credentials:
                          description: The credentials for the object store.
                          type: object
                          default: {}
                          properties:
                            secretName:
                              description: >-
                                The name of a Secret with the key `account-key` or `sas-token`. If
                                empty, the pod uses its workload identity.
                              type: string
                              default: ''
                              maxLength: 253
                              pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'
                        endpointCA:
                          description: >-
                            CA certificates to trust for the endpoint, in addition to the system's.
                          type: object
                          required: [name]
                          properties:
                            name:
                              description: The name of a Secret in the same namespace.
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'
                            key:
                              description: >-
                                The key in the Secret that holds the certificates in PEM format.
                              type: string
                              default: ca.crt
                              minLength: 1
                              maxLength: 253
                              pattern: '^[-._a-zA-Z0-9]+$'
                    pvc:
                      description: >-
                        An existing PersistentVolumeClaim (PVC) that the backup and restore Jobs
                        mount. Log archiving requires the access mode ReadWriteMany.
                      type: object
                      required: [claimName]
                      properties:
                        claimName:
                          description: The name of the PVC, in the same namespace.
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'
                        subPath:
                          description: >-
                            A relative directory within the volume. If empty, the root of the
                            volume is used.
                          type: string
                          default: ''
                          maxLength: 256
                          x-kubernetes-validations:
                            - rule: '!self.matches(''(^|/)[.][.]?(/|$)'') && !self.startsWith(''/'')'
                              message: subPath must be a relative path without . or .. components
                    encryption:
                      description: >-
                        Encrypt and authenticate backups and archived log segments. Objects that
                        none of the keys authenticates are refused. If a backup or a restore omits
                        this, the keys in its cluster's `spec.backup.storage` are used.
                      type: object
                      required: [secretName]
                      properties:
                        secretName:
                          description: >-
                            The name of a Secret in which every entry is a key of 64 hex digits.
                            The entry `current` encrypts, and all entries decrypt. The operator
                            never creates, changes or deletes it. Keep a copy outside Kubernetes.
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'
                target:
                  description: >-
                    The member to read from. `PreferReplica` uses the leader only when no other
                    member is available.
                  type: string
                  default: PreferReplica
                  enum: [PreferReplica, Leader]
                verify:
                  description: >-
                    How the backup is verified before it is marked Completed. `Checksum` reads
                    every part back. `Restore` also restores the backup into a scratch directory
                    and compares state hashes.
                    With `Restore`, and in a scheduled backup also with `Checksum`,
                    the recent log archive is replayed. See `status.archiveCheck`.
                  type: string
                  default: Checksum
                  enum: [None, Checksum, Restore]
                timeout:
                  description: >-
                    How long the backup may wait to start, and then how long it may run, including
                    retries. It must be between 1m and 168h.
                  type: string
                  default: 6h
                  maxLength: 16
                  pattern: ^([0-9]+[hms])+$
                  x-kubernetes-validations:
                    - rule: self.matches('^([0-9]+[hms])+$')
                      message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                    - rule: duration(self) >= duration('1m') && duration(self) <= duration('168h')
                      message: timeout must be between 1m and 168h
                backoffLimit:
                  description: The number of retries after a failed attempt.
                  type: integer
                  format: int32
                  default: 3
                  minimum: 0
                  maximum: 10
                bandwidthMiBPerSecond:
                  description: >-
                    The maximum read or write rate of each step, in MiB per second. 0 means no
                    limit.
                  type: integer
                  format: int32
                  default: 0
                  minimum: 0
                  maximum: 100000
                deletionPolicy:
                  description: >-
                    What happens to the stored data when the FaunaBackup is deleted. `Delete`
                    removes it and `Retain` keeps it.
                  type: string
                  default: Delete
                  enum: [Delete, Retain]
                allowUnhealthyCluster:
                  description: >-
                    Attempt the backup even if the cluster's Available condition is not True.
                  type: boolean
                  default: false
            status:
              description: The progress and result of the backup.
              type: object
              # Without a status, kstatus would report a new resource as healthy.
              default: {observedGeneration: -1}
              x-kubernetes-validations:
                - rule: '!has(oldSelf.phase) || oldSelf.phase != ''Completed'' || !has(self.phase)
                    || self.phase in [''Completed'', ''Deleting'']'
                  message: a completed backup cannot return to an earlier phase
                - rule: '!has(oldSelf.backupID) || !has(self.backupID) || self.backupID == oldSelf.backupID'
                  message: status.backupID is immutable once set
              properties:
                observedGeneration:
                  description: The `metadata.generation` that this status describes.
                  type: integer
                  format: int64
                observedUID:
                  description: >-
                    The `metadata.uid` that this status describes. The operator discards a status
                    that a restore tool has copied from another resource.
                  type: string
                phase:
                  description: The phase of the backup.
                  type: string
                  enum: [Pending, Running, Completed, Failed, Deleting]
                backupID:
                  description: >-
                    The ID of the backup in the storage location. It never changes.
                  type: string
                clusterID:
                  description: The ID of the cluster that was backed up.
                  type: string
                incarnation:
                  description: The cluster's incarnation at the time of the backup.
                  type: integer
                image:
                  description: >-
                    The container image of the backup's Jobs. It is recorded so that the data
                    can be deleted after the cluster is gone.
                  type: string
                imagePullPolicy:
                  description: The image pull policy of the backup's Jobs.
                  type: string
                podTemplate:
                  description: >-
                    The cluster's pod template for backups at the start of this backup. The Job that
                    deletes the data uses it if the cluster no longer exists.
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                imagePullSecrets:
                  description: The image pull Secrets of the backup's Jobs.
                  type: array
                  items:
                    type: string
                storage:
                  description: >-
                    The storage location that the backup uses, in the same form as `spec.storage`.
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                uri:
                  description: The URI of the backup's data.
                  type: string
                startedAt:
                  description: The time when the backup started.
                  type: string
                  format: date-time
                completedAt:
                  description: >-
                    The time when the backup completed or failed. For a verified inherited backup,
                    it is the time when the original backup was started.
                  type: string
                  format: date-time
                attempts:
                  description: The number of attempts made.
                  type: integer
                member:
                  description: The member that the snapshot was read from.
                  type: string
                snapshotIndex:
                  description: The Raft index of the last entry in the backup.
                  type: integer
                  format: int64
                snapshotTerm:
                  description: The Raft term of the last entry in the backup.
                  type: integer
                  format: int64
                snapshotTime:
                  description: >-
                    The time of the last write in the backup. For an idle cluster, it is earlier
                    than `startedAt`.
                  type: string
                  format: date-time
                sizeBytes:
                  description: The uncompressed size of the data, in bytes.
                  type: integer
                  format: int64
                storedBytes:
                  description: The compressed size in the storage location, in bytes.
                  type: integer
                  format: int64
                size:
                  description: The size in human-readable form.
                  type: string
                parts:
                  description: The number of data files in the backup.
                  type: integer
                documentCount:
                  description: The number of documents in the backup.
                  type: integer
                  format: int64
                stateHash:
                  description: The hash of the database state in the backup.
                  type: string
                manifestSHA256:
                  description: The SHA-256 digest of the backup's manifest.
                  type: string
                verified:
                  description: The verification that the backup has passed.
                  type: string
                  enum: [None, Checksum, Restore]
                archiveCheck:
                  description: >-
                    The outcome of replaying the log archive since the two previous backups. It
                    does not affect this backup. Absent if the archive was not to be checked.
                  type: string
                  enum: [Intact, Damaged, Incomplete]
                archiveCheckMessage:
                  description: What the check of the log archive found, or why it stopped early.
                  type: string
                verifiedAt:
                  description: The time when the backup was verified.
                  type: string
                  format: date-time
                error:
                  description: The reason why the backup failed.
                  type: string
                inherited:
                  description: >-
                    Whether this resource stands for the backup that its annotation
                    `fauna.dev/record` describes. Its Job then verifies that backup and takes no new one.
                  type: boolean
                conditions:
                  description: The backup's conditions, Succeeded and Verified.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type:
                        description: The type of the condition.
                        type: string
                      status:
                        description: Whether the condition holds.
                        type: string
                        enum: ['True', 'False', Unknown]
                      reason:
                        description: A machine-readable reason for the condition's status.
                        type: string
                      message:
                        description: A human-readable explanation of the condition's status.
                        type: string
                      observedGeneration:
                        description: The `metadata.generation` for which the condition was set.
                        type: integer
                        format: int64
                      lastTransitionTime:
                        description: The time when the condition's status last changed.
                        type: string
                        format: date-time
