# The API of a FaunaBackup. A field is here only if the operator honours it.
# Defaults are repeated in operator/fauna_operator/controllers/backup/model.py; a test compares them.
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
        - {name: Cluster, type: string, jsonPath: .spec.clusterRef.name}
        - {name: Phase, type: string, jsonPath: .status.phase}
        - {name: Why, type: string, jsonPath: '.status.conditions[?(@.type=="Succeeded")].reason'}
        - {name: Size, type: string, jsonPath: .status.size}
        - {name: Index, type: integer, jsonPath: .status.snapshotIndex}
        - {name: Snapshot, type: date, jsonPath: .status.snapshotTime}
        - {name: Verified, type: string, jsonPath: '.status.conditions[?(@.type=="Verified")].reason'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Member, type: string, priority: 1, jsonPath: .status.member}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Succeeded")].message'}
        - {name: URI, type: string, priority: 1, jsonPath: .status.uri}
      schema:
        openAPIV3Schema:
          description: One backup of a FaunaCluster, and its data in an object store or on a volume.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: self.metadata.name.size() <= 52
              message: a name has at most 52 characters, because its Jobs are named after it
            - rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              message: a name has no dots, because its Jobs are named after it
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [clusterRef]
              x-kubernetes-validations:
                - rule: self == oldSelf
                  message: a backup cannot be changed; make another one
              properties:
                clusterRef:
                  type: object
                  required: [name]
                  properties:
                    name: {type: string, minLength: 1, maxLength: 40}
                storage:
                  description: Where the data go; absent means where the cluster's spec.backup.storage says. Exactly one of s3 and pvc.
                  type: object
                  x-kubernetes-validations:
                    - rule: has(self.s3) != has(self.pvc)
                      message: storage names exactly one of s3 and pvc
                  properties:
                    s3:
                      type: object
                      required: [bucket]
                      properties:
                        bucket: {type: string, minLength: 3, maxLength: 63}
                        prefix: {type: string, default: "", maxLength: 256}
                        region: {type: string, default: us-east-1, minLength: 1, maxLength: 64}
                        endpoint:
                          description: Another server than Amazon's, such as http://minio.storage.svc:9000.
                          type: string
                          default: ""
                          maxLength: 256
                          x-kubernetes-validations:
                            - rule: self == '' || (isURL(self) && url(self).getScheme() in ['http', 'https'])
                              message: endpoint is a URL that begins with http:// or https://
                        forcePathStyle: {type: boolean, default: false}
                        credentials:
                          type: object
                          default: {}
                          properties:
                            secretName:
                              description: A Secret with access-key-id, secret-access-key, and if need be session-token and ca.crt. Empty means the identity that the pod's surroundings give it.
                              type: string
                              default: ""
                              maxLength: 253
                    pvc:
                      description: A volume claim that exists, mounted by the Jobs.
                      type: object
                      required: [claimName]
                      properties:
                        claimName: {type: string, minLength: 1, maxLength: 253}
                        subPath:
                          type: string
                          default: ""
                          maxLength: 256
                          x-kubernetes-validations:
                            - rule: "!self.matches('(^|/)[.][.]?(/|$)') && !self.startsWith('/')"
                              message: subPath is a path below the volume, without . and ..
                target:
                  description: Which member is read. PreferReplica takes the leader only when nobody else can.
                  type: string
                  default: PreferReplica
                  enum: [PreferReplica, Leader]
                verify:
                  description: What is done before the backup counts. Checksum reads every part back; Restore also restores it into a scratch directory and compares state hashes.
                  type: string
                  default: Checksum
                  enum: [None, Checksum, Restore]
                timeout:
                  description: How long it may wait to begin, and how long it may then take with all its tries.
                  type: string
                  default: 6h
                  maxLength: 16
                  pattern: '^([0-9]+[hms])+$'
                  x-kubernetes-validations:
                    - rule: duration(self) >= duration('1m') && duration(self) <= duration('168h')
                      message: timeout is from 1m to 168h
                backoffLimit:
                  description: How often a failed try is made again.
                  type: integer
                  format: int32
                  default: 3
                  minimum: 0
                  maximum: 10
                bandwidthMiBPerSecond:
                  description: The most that any step reads or writes; 0 means no limit.
                  type: integer
                  format: int32
                  default: 0
                  minimum: 0
                  maximum: 100000
                deletionPolicy:
                  description: Whether the data go with this resource.
                  type: string
                  default: Delete
                  enum: [Delete, Retain]
                allowUnhealthyCluster:
                  description: Try also while the cluster is not Available.
                  type: boolean
                  default: false
            status:
              type: object
              x-kubernetes-validations:
                - rule: "!has(oldSelf.phase) || oldSelf.phase != 'Completed' || !has(self.phase) || self.phase in ['Completed', 'Deleting']"
                  message: a completed backup stays completed
                - rule: "!has(oldSelf.backupID) || !has(self.backupID) || self.backupID == oldSelf.backupID"
                  message: a backup has one id for ever
              properties:
                observedGeneration: {type: integer, format: int64}
                phase: {type: string, enum: [Pending, Running, Completed, Failed, Deleting]}
                backupID: {type: string}
                clusterID: {type: string}
                incarnation: {type: integer}
                image: {type: string}
                imagePullPolicy: {type: string}
                imagePullSecrets:
                  type: array
                  items: {type: string}
                storage: {type: object, x-kubernetes-preserve-unknown-fields: true}
                uri: {type: string}
                startedAt: {type: string, format: date-time}
                completedAt: {type: string, format: date-time}
                attempts: {type: integer}
                member: {type: string}
                snapshotIndex: {type: integer, format: int64}
                snapshotTerm: {type: integer, format: int64}
                snapshotTime: {type: string, format: date-time}
                sizeBytes: {type: integer, format: int64}
                storedBytes: {type: integer, format: int64}
                size: {type: string}
                parts: {type: integer}
                documentCount: {type: integer, format: int64}
                stateHash: {type: string}
                manifestSHA256: {type: string}
                verified: {type: string, enum: [None, Checksum, Restore]}
                verifiedAt: {type: string, format: date-time}
                error: {type: string}
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", Unknown]}
                      reason: {type: string}
                      message: {type: string}
                      observedGeneration: {type: integer, format: int64}
                      lastTransitionTime: {type: string, format: date-time}
