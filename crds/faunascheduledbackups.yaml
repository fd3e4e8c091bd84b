# The FaunaScheduledBackup custom resource. Run `make references` after changing it.
# A test checks that the defaults match operator/fauna_operator/model/backups.py.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: faunascheduledbackups.fauna.dev
spec:
  group: fauna.dev
  scope: Namespaced
  names:
    kind: FaunaScheduledBackup
    listKind: FaunaScheduledBackupList
    plural: faunascheduledbackups
    singular: faunascheduledbackup
    shortNames: [fschedule]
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
          jsonPath: .spec.template.spec.clusterRef.name
        - name: Schedule
          type: string
          jsonPath: .spec.schedule
        - name: Suspended
          type: boolean
          jsonPath: .spec.suspend
        - name: Reason
          type: string
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Last
          type: date
          jsonPath: .status.lastScheduleTime
        - name: LastSuccess
          type: date
          jsonPath: .status.lastSuccessfulTime
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Next
          type: string
          priority: 1
          jsonPath: .status.nextScheduleTime
        - name: Missed
          type: integer
          priority: 1
          jsonPath: .status.missedRuns
        - name: Message
          type: string
          priority: 1
          jsonPath: .status.conditions[?(@.type=="Ready")].message
      schema:
        openAPIV3Schema:
          description: >-
            A FaunaScheduledBackup creates FaunaBackups on a cron schedule and deletes old ones.
            Deleting the schedule deletes no backups.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: self.metadata.name.size() <= 40
              message: the name must be at most 40 characters long, because backup names are derived
                from it
            - rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              message: the name must not contain dots, because backup names are derived from it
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
              description: >-
                The schedule, the retention policy and the template for each backup.
              type: object
              required: [schedule, template]
              properties:
                schedule:
                  description: >-
                    A cron expression with five fields (minute, hour, day of month, month and
                    day of week), or one of `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly`.
                  type: string
                  maxLength: 128
                  pattern: ^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|\S+( +\S+){4})$
                timeZone:
                  description: The IANA time zone of the schedule, such as `Europe/Zurich`.
                  type: string
                  default: Etc/UTC
                  minLength: 1
                  maxLength: 64
                suspend:
                  description: >-
                    Stop creating backups. Runs that fall due while the schedule is suspended
                    are skipped.
                  type: boolean
                  default: false
                immediate:
                  description: Also create a backup as soon as the schedule is created.
                  type: boolean
                  default: false
                startingDeadline:
                  description: >-
                    How late a run may start. A later run is skipped and counted in `status.missedRuns`.
                    The minimum is `1m`.
                  type: string
                  default: 1h
                  maxLength: 16
                  pattern: ^([0-9]+[hms])+$
                  x-kubernetes-validations:
                    - rule: self.matches('^([0-9]+[hms])+$')
                      message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                    - rule: duration(self) >= duration('1m')
                      message: startingDeadline must be at least 1m
                concurrencyPolicy:
                  description: >-
                    What happens when a run is due and the previous backup is still running. `Forbid`
                    waits for that backup, and `Replace` deletes it.
                  type: string
                  default: Forbid
                  enum: [Forbid, Replace]
                retention:
                  description: >-
                    Which old backups are deleted. The most recent completed backup and the most
                    recent verified backup of each cluster ID are always kept, and so is any
                    backup that a restore is reading.
                  type: object
                  default: {}
                  properties:
                    keepLast:
                      description: The number of completed backups to keep.
                      type: integer
                      format: int32
                      default: 7
                      minimum: 1
                      maximum: 1000
                    maxAge:
                      description: >-
                        Also delete backups older than this, such as `720h`. If empty, there is
                        no age limit.
                      type: string
                      default: ''
                      maxLength: 16
                      pattern: ^([0-9]+[hms])*$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]+[hms])*$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                    failedHistoryLimit:
                      description: The number of failed backups to keep.
                      type: integer
                      format: int32
                      default: 3
                      minimum: 0
                      maximum: 100
                template:
                  description: The template for each FaunaBackup.
                  type: object
                  required: [spec]
                  properties:
                    labels:
                      description: Labels to add to each FaunaBackup.
                      type: object
                      default: {}
                      additionalProperties:
                        type: string
                    annotations:
                      description: Annotations to add to each FaunaBackup.
                      type: object
                      default: {}
                      additionalProperties:
                        type: string
                    spec:
                      description: The spec of each FaunaBackup.
                      type: object
                      required: [clusterRef]
                      x-kubernetes-validations:
                        - rule: self.clusterRef == oldSelf.clusterRef
                          message: template.spec.clusterRef is immutable; create another FaunaScheduledBackup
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
                            Where to store the backup. Set exactly one of `s3`, `gcs`, `azure` and
                            `pvc`. If omitted, the cluster's `spec.backup.storage` is used. Any other
                            storage requires `spec.backup.allowStorageOverride` in the cluster.
                          type: object
                          x-kubernetes-validations:
                            - rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.pvc)].exists_one(x, x)'
                              message: storage must set exactly one of s3, gcs, azure and pvc
                          properties:
                            s3:
                              description: A bucket in Amazon S3 or in an S3-compatible object
                                store.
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
                                    The key prefix. A backup is stored under `<prefix>/<cluster
                                    ID>/<backup ID>/`.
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
                                    - rule: self == '' || (isURL(self) && url(self).getScheme()
                                        in ['http', 'https'])
                                      message: endpoint must be a URL that begins with http://
                                        or https://
                                forcePathStyle:
                                  description: >-
                                    Put the bucket name in the URL path instead of the host name.
                                    Most self-hosted servers require this.
                                  type: boolean
                                  default: false
                                credentials:
                                  description: The credentials for the object store.
                                  type: object
                                  default: {}
                                  properties:
                                    secretName:
                                      description: >-
                                        The name of a Secret with the keys `access-key-id` and
                                        `secret-access-key`, and optionally `session-token` and
                                        `ca.crt`. If empty, the pod uses the credentials that
                                        its environment provides.
                                      type: string
                                      default: ''
                                      maxLength: 253
                                      pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'
                                endpointCA:
                                  description: >-
                                    CA certificates to trust for the endpoint, in addition to the
                                    system's.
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
                                        The key in the Secret that holds the certificates in PEM
                                        format.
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
                                    The key prefix. A backup is stored under `<prefix>/<cluster
                                    ID>/<backup ID>/`.
                                  type: string
                                  default: ''
                                  maxLength: 256
                                endpoint:
                                  description: >-
                                    The URL of a private endpoint or an emulator. Leave it empty for
                                    the public endpoint.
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
                                    CA certificates to trust for the endpoint, in addition to the
                                    system's.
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
                                        The key in the Secret that holds the certificates in PEM
                                        format.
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
                                    The key prefix. A backup is stored under `<prefix>/<cluster
                                    ID>/<backup ID>/`.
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
                                        The name of a Secret with the key `account-key` or
                                        `sas-token`. If empty, the pod uses its workload identity.
                                      type: string
                                      default: ''
                                      maxLength: 253
                                      pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'
                                endpointCA:
                                  description: >-
                                    CA certificates to trust for the endpoint, in addition to the
                                    system's.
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
                                        The key in the Secret that holds the certificates in PEM
                                        format.
                                      type: string
                                      default: ca.crt
                                      minLength: 1
                                      maxLength: 253
                                      pattern: '^[-._a-zA-Z0-9]+$'
                            pvc:
                              description: >-
                                An existing PersistentVolumeClaim (PVC) that the backup and restore
                                Jobs mount. Log archiving requires the access mode ReadWriteMany.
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
                                    A relative directory within the volume. If empty, the root
                                    of the volume is used.
                                  type: string
                                  default: ''
                                  maxLength: 256
                                  x-kubernetes-validations:
                                    - rule: '!self.matches(''(^|/)[.][.]?(/|$)'') && !self.startsWith(''/'')'
                                      message: subPath must be a relative path without . or ..
                                        components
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
                            The member to read from. `PreferReplica` uses the leader only when
                            no other member is available.
                          type: string
                          default: PreferReplica
                          enum: [PreferReplica, Leader]
                        verify:
                          description: >-
                            How the backup is verified before it is marked Completed. `Checksum`
                            reads every part back. `Restore` also restores the backup into a scratch
                            directory and compares state hashes.
                            With `Restore`, and in a scheduled backup also with `Checksum`,
                            the recent log archive is replayed. See `status.archiveCheck`.
                          type: string
                          default: Checksum
                          enum: [None, Checksum, Restore]
                        timeout:
                          description: >-
                            How long the backup may wait to start, and then how long it may run,
                            including retries. It must be between 1m and 168h.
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
                            The maximum read or write rate of each step, in MiB per second. 0
                            means no limit.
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
                            Attempt the backup even if the cluster's Available condition is not
                            True.
                          type: boolean
                          default: false
            status:
              description: The most recently observed state of the schedule.
              type: object
              # Without a status, kstatus would report a new resource as healthy.
              default: {observedGeneration: -1}
              properties:
                observedGeneration:
                  description: The `metadata.generation` that this status describes.
                  type: integer
                  format: int64
                lastScheduleTime:
                  description: The scheduled time of the most recent run.
                  type: string
                  format: date-time
                nextScheduleTime:
                  description: The time of the next run.
                  type: string
                  format: date-time
                lastSuccessfulTime:
                  description: The time when the most recent successful backup completed.
                  type: string
                  format: date-time
                lastBackupName:
                  description: The name of the most recently created FaunaBackup.
                  type: string
                active:
                  description: The names of this schedule's backups that have not finished.
                  type: array
                  items:
                    type: string
                missedRuns:
                  description: >-
                    The number of runs that were skipped because they missed `spec.startingDeadline`.
                  type: integer
                  format: int64
                conditions:
                  description: >-
                    The schedule's conditions, which show whether it can create backups.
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
