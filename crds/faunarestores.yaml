# The FaunaRestore custom resource. Run `make references` after changing it.
# A test checks that the defaults match operator/fauna_operator/model/restores.py.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: faunarestores.fauna.dev
spec:
  group: fauna.dev
  scope: Namespaced
  names:
    kind: FaunaRestore
    listKind: FaunaRestoreList
    plural: faunarestores
    singular: faunarestore
    shortNames: [frestore]
    categories: [all]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: In Place
          type: string
          jsonPath: .spec.target.inPlace.clusterName
        - name: New Cluster
          type: string
          jsonPath: .spec.target.newCluster.name
        - name: Phase
          type: string
          jsonPath: .status.phase
        - name: Restored
          type: integer
          jsonPath: .status.restoredIndex
        - name: Lost After
          type: string
          jsonPath: .status.possibleDataLoss.after
        - name: Lost Until
          type: string
          jsonPath: .status.possibleDataLoss.until
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Message
          type: string
          jsonPath: .status.message
        - name: Survivor
          type: string
          priority: 1
          jsonPath: .status.survivor
        - name: Incarnation
          type: integer
          priority: 1
          jsonPath: .status.newIncarnation
      schema:
        openAPIV3Schema:
          description: >-
            A FaunaRestore restores a backup, in place or into a new cluster, or recovers a cluster
            that has lost its quorum from a surviving member. It runs once and never deletes a
            volume.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: self.metadata.name.size() <= 40
              message: the name must be at most 40 characters long, because Job names are derived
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
              description: >-
                The source and the target of the restore. The spec is immutable.
              type: object
              required: [source, target]
              x-kubernetes-validations:
                - rule: self == oldSelf
                  message: spec is immutable; create another FaunaRestore
                - rule: '!has(self.target.inPlace) || self.dryRun || (has(self.confirm) && has(self.confirm.clusterUID)
                    && self.confirm.clusterUID != '''' && self.confirm.acceptDataLoss)'
                  message: an in-place restore requires confirm.clusterUID (the metadata.uid of
                    the FaunaCluster) and confirm.acceptDataLoss set to true
                - rule: '!has(self.source.survivingMember) || has(self.target.inPlace)'
                  message: source.survivingMember requires target.inPlace
                - rule: '!has(self.source.standby) || (has(self.source.external) && has(self.target.inPlace)
                    && !has(self.source.targetTime) && !has(self.source.targetIndex))'
                  message: source.standby requires source.external and target.inPlace, and cannot be
                    combined with targetTime or targetIndex
              properties:
                source:
                  description: >-
                    The data to restore. Set exactly one of `backupName`, `external` and `survivingMember`.
                  type: object
                  x-kubernetes-validations:
                    - rule: '[has(self.backupName), has(self.external), has(self.survivingMember)].filter(x,
                        x).size() == 1'
                      message: source must set exactly one of backupName, external and survivingMember
                    - rule: '!has(self.targetTime) || !has(self.targetIndex)'
                      message: set at most one of targetTime and targetIndex
                    - rule: '!has(self.survivingMember) || (!has(self.targetTime) && !has(self.targetIndex))'
                      message: targetTime and targetIndex require a backup and cannot be used
                        with survivingMember
                  properties:
                    backupName:
                      description: The name of a FaunaBackup in the same namespace.
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'
                    external:
                      description: >-
                        The backups in a storage location. No FaunaBackup or running cluster is
                        needed. With only `storage`, an in-place restore uses the backups that have
                        the target's name.
                      type: object
                      required: [storage]
                      properties:
                        storage:
                          description: >-
                            The location of the backup. Set exactly one of `s3`, `gcs`, `azure` and
                            `pvc`.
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
                        clusterName:
                          description: >-
                            The name of the cluster that was backed up, as `NAME` or
                            `NAMESPACE/NAME`. `kubectl fauna backups` lists the names. It can be
                            omitted if the storage holds only one cluster, or one with the name and
                            namespace of the target.
                          type: string
                          minLength: 1
                          maxLength: 128
                        incarnation:
                          description: >-
                            Restore only from this incarnation. By default, the target time selects
                            the incarnation, and `latest` selects the newest one.
                          type: integer
                          minimum: 1
                        clusterID:
                          description: >-
                            The ID of the cluster that was backed up. It is the directory below the
                            storage prefix, and `status.clusterID` of the FaunaBackup. It is needed
                            only if the name is ambiguous.
                          type: string
                          pattern: ^[0-9a-f]{32}$
                        backupID:
                          description: >-
                            The ID of the backup. It is the directory below the cluster ID, and
                            `status.backupID` of the FaunaBackup. If omitted, the best backup for
                            the target is selected, and the target defaults to `latest`.
                          type: string
                          minLength: 1
                          maxLength: 100
                          pattern: '^[A-Za-z0-9][-A-Za-z0-9._]*$'
                        manifestSHA256:
                          description: >-
                            Refuse the backup unless its manifest has this digest, which is
                            `status.manifestSHA256` of the FaunaBackup.
                          type: string
                          maxLength: 64
                          pattern: ^[0-9a-f]{64}$
                    survivingMember:
                      description: >-
                        Recover from one remaining member after a majority of the voters has been
                        permanently lost. Writes that did not reach this member are lost. Set
                        either `name` or `auto`. Requires `target.inPlace`.
                      type: object
                      x-kubernetes-validations:
                        - rule: has(self.name) != (has(self.auto) && self.auto)
                          message: set either name or auto
                      properties:
                        name:
                          description: >-
                            The pod name of the member to recover from. The restore is refused
                            if another reachable member has a more complete log.
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'
                        auto:
                          description: Choose the reachable member with the most complete log.
                          type: boolean
                          default: false
                    targetTime:
                      description: >-
                        Restore to this point in time (RFC 3339), or to the `latest` recoverable
                        point, by replaying the log archive on top of the backup. Cannot be combined
                        with `targetIndex`.
                      type: string
                      maxLength: 40
                      pattern: ^(latest|\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d))$
                    targetIndex:
                      description: >-
                        Restore up to and including this Raft log index by replaying the log archive
                        on top of the backup. Log archiving must have been enabled. Cannot be
                        combined with `targetTime`.
                      type: integer
                      format: int64
                      minimum: 1
                    standby:
                      description: >-
                        Seed a standby of the cluster in `external` instead of restoring a primary.
                        The operator sets this for `spec.standby.reseed` of a FaunaCluster.
                      type: boolean
                target:
                  description: >-
                    Where to restore the data. Set exactly one of `inPlace` and `newCluster`.
                  type: object
                  x-kubernetes-validations:
                    - rule: has(self.inPlace) != has(self.newCluster)
                      message: target must set exactly one of inPlace and newCluster
                  properties:
                    inPlace:
                      description: >-
                        Replace the data of an existing FaunaCluster. The cluster keeps its ID
                        and starts a new incarnation. Its old PVCs are quarantined and kept until
                        you delete them. Requires `spec.confirm`.
                      type: object
                      required: [clusterName]
                      properties:
                        clusterName:
                          description: The name of the FaunaCluster, in the same namespace.
                          type: string
                          minLength: 1
                          maxLength: 40
                          pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'
                        safetyBackup:
                          description: >-
                            Back up the current data before replacing it. Set it to false if the
                            cluster can no longer be read. It does not apply to `survivingMember`.
                          type: boolean
                          default: true
                    newCluster:
                      description: >-
                        Create a FaunaCluster for the restored data. It gets its own cluster ID.
                      type: object
                      required: [name, spec]
                      properties:
                        name:
                          description: The name of the new FaunaCluster.
                          type: string
                          minLength: 1
                          maxLength: 40
                          pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'
                        spec:
                          description: The spec of the new FaunaCluster, without `bootstrap`.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          properties:
                            storage:
                              description: The volumes, as in `spec.storage` of a FaunaCluster.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                              properties:
                                size:
                                  description: The size of each volume, at least `128Mi`.
                                  type: string
                                  maxLength: 32
                                  x-kubernetes-validations:
                                    - rule: isQuantity(self) && !quantity(self).isLessThan(quantity('128Mi'))
                                      message: size must be at least 128Mi, because a smaller volume
                                        has no room for the log and its reserves
                confirm:
                  description: >-
                    The consent to lose data. An in-place restore requires it, unless it is a dry
                    run.
                  type: object
                  default: {}
                  properties:
                    clusterUID:
                      description: >-
                        The `metadata.uid` of the target FaunaCluster. It prevents a restore into
                        the wrong cluster.
                      type: string
                      default: ''
                      maxLength: 64
                      pattern: '^[-A-Za-z0-9]*$'
                    acceptDataLoss:
                      description: >-
                        Acknowledges that writes after the restore point are lost. An in-place
                        restore always requires it. A restore of `latest` into a new cluster
                        requires it only if it would leave out known writes. It never allows an
                        earlier cluster of the same name to be selected.
                      type: boolean
                      default: false
                timeout:
                  description: The time limit of the Job that reads the backup.
                  type: string
                  default: 12h
                  maxLength: 16
                  pattern: ^([0-9]+[hms])+$
                  x-kubernetes-validations:
                    - rule: self.matches('^([0-9]+[hms])+$')
                      message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                dryRun:
                  description: >-
                    Report what would be restored and what would be lost, without changing the
                    cluster.
                  type: boolean
                  default: false
            status:
              description: The progress and result of the restore.
              type: object
              # Without a status, kstatus would report a new resource as healthy.
              default: {observedGeneration: -1}
              x-kubernetes-validations:
                - rule: '!has(oldSelf.phase) || !(oldSelf.phase in [''Completed'', ''Failed''])
                    || (has(self.phase) && self.phase == oldSelf.phase)'
                  message: status.phase cannot change once it is Completed or Failed
              properties:
                phase:
                  description: The phase of the restore. Completed and Failed are final.
                  type: string
                  enum: [Pending, Validating, SafetyBackup, Creating, Accepted, Fencing, Restoring,
                    Starting, ScalingUp, Completed, Failed]
                message:
                  description: What the restore is doing or waiting for, or why it failed.
                  type: string
                startedAt:
                  description: The time when the restore started.
                  type: string
                  format: date-time
                completedAt:
                  description: The time when the restore completed or failed.
                  type: string
                  format: date-time
                source:
                  description: >-
                    The location of the backup, as resolved when the restore was accepted.
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                targetIndex:
                  description: >-
                    The Raft index that was selected for `latest`. Every attempt restores this index.
                    It is normally not set for a target time, which can lie within a log entry.
                  type: integer
                  format: int64
                warnings:
                  description: >-
                    Reasons that the selected point may not be the intended one. A quorum recovery
                    names each member whose newer log it gives up because its state is damaged.
                  type: array
                  items:
                    type: string
                survivor:
                  description: >-
                    The name of the member that was chosen for a quorum recovery.
                  type: string
                member:
                  description: The ID of the member that starts the new incarnation.
                  type: integer
                oldClusterID:
                  description: The cluster ID before the restore.
                  type: string
                newClusterID:
                  description: The cluster ID after the restore.
                  type: string
                oldIncarnation:
                  description: The cluster's incarnation before the restore.
                  type: integer
                newIncarnation:
                  description: The cluster's incarnation after the restore.
                  type: integer
                minTimestampMicros:
                  description: >-
                    The lower bound for transaction timestamps in the new incarnation, in microseconds
                    since the Unix epoch.
                  type: integer
                  format: int64
                restoredIndex:
                  description: The Raft index of the last restored entry.
                  type: integer
                  format: int64
                restoredTime:
                  description: The time of the last restored write.
                  type: string
                  format: date-time
                stateHash:
                  description: The hash of the restored database state.
                  type: string
                possibleDataLoss:
                  description: >-
                    The time range in which acknowledged writes may be lost. Only an in-place
                    restore has one.
                  type: object
                  properties:
                    after:
                      description: >-
                        The time of the last transaction that is known to be restored, or the Unix
                        epoch if there is none.
                      type: string
                      format: date-time
                    until:
                      description: >-
                        A time at which the cluster no longer accepted writes. In a dry run, the
                        time of the dry run. It comes from the operator's clock. If cluster time was
                        ahead, as it is by about a minute after an earlier restore, a lost write can
                        have a later transaction time.
                      type: string
                      format: date-time
                observedGeneration:
                  description: The `metadata.generation` that this status describes.
                  type: integer
                  format: int64
                safetyBackupName:
                  description: >-
                    The name of the FaunaBackup that was taken before the data was replaced.
                  type: string
                conditions:
                  description: >-
                    The restore's conditions. Succeeded is Unknown until the restore has finished.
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
