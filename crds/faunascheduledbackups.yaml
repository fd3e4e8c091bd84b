# The API of a FaunaScheduledBackup. A field is here only if the operator honours it.
# Defaults are repeated in operator/fauna_operator/controllers/backup/model.py; a test compares them.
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
        - {name: Cluster, type: string, jsonPath: .spec.template.spec.clusterRef.name}
        - {name: Schedule, type: string, jsonPath: .spec.schedule}
        - {name: Suspended, type: boolean, jsonPath: .spec.suspend}
        - {name: Why, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
        - {name: Last, type: date, jsonPath: .status.lastScheduleTime}
        - {name: LastSuccess, type: date, jsonPath: .status.lastSuccessfulTime}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Next, type: string, priority: 1, jsonPath: .status.nextScheduleTime}
        - {name: Missed, type: integer, priority: 1, jsonPath: .status.missedRuns}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
      schema:
        openAPIV3Schema:
          description: Makes FaunaBackups at given times, and deletes old ones.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: self.metadata.name.size() <= 40
              message: a name has at most 40 characters, because its backups are named after it
            - rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              message: a name has no dots, because its backups are named after it
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [schedule, template]
              properties:
                schedule:
                  description: Minute, hour, day of month, month, day of week; or @hourly, @daily, @weekly, @monthly, @yearly.
                  type: string
                  maxLength: 128
                  pattern: '^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|\S+( +\S+){4})$'
                timeZone:
                  description: The name of a time zone, such as Europe/Zurich.
                  type: string
                  default: Etc/UTC
                  minLength: 1
                  maxLength: 64
                suspend:
                  description: Make no new backup while it is true.
                  type: boolean
                  default: false
                immediate:
                  description: Make one at once, when the schedule is created.
                  type: boolean
                  default: false
                startingDeadline:
                  description: A run that could not begin within this time is skipped and counted.
                  type: string
                  default: 1h
                  maxLength: 16
                  pattern: '^([0-9]+[hms])+$'
                  x-kubernetes-validations:
                    - rule: duration(self) >= duration('1m')
                      message: startingDeadline is at least 1m
                concurrencyPolicy:
                  description: While the last one still runs, Forbid waits for it; Replace deletes it.
                  type: string
                  default: Forbid
                  enum: [Forbid, Replace]
                retention:
                  description: Which of its backups are deleted. The last verified one never is.
                  type: object
                  default: {}
                  properties:
                    keepLast:
                      description: How many completed ones are kept.
                      type: integer
                      format: int32
                      default: 7
                      minimum: 1
                      maximum: 1000
                    maxAge:
                      description: Also delete what is older, such as 720h. Empty means never.
                      type: string
                      default: ""
                      maxLength: 16
                      pattern: '^([0-9]+[hms])*$'
                    failedHistoryLimit:
                      description: How many failed ones are kept.
                      type: integer
                      format: int32
                      default: 3
                      minimum: 0
                      maximum: 100
                template:
                  type: object
                  required: [spec]
                  properties:
                    labels:
                      type: object
                      default: {}
                      additionalProperties: {type: string}
                    annotations:
                      type: object
                      default: {}
                      additionalProperties: {type: string}
                    spec:
                      description: The spec of each FaunaBackup.
                      type: object
                      required: [clusterRef]
                      x-kubernetes-validations:
                        - rule: self.clusterRef == oldSelf.clusterRef
                          message: template.spec.clusterRef cannot be changed; make another schedule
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
              properties:
                observedGeneration: {type: integer, format: int64}
                lastScheduleTime: {type: string, format: date-time}
                nextScheduleTime: {type: string, format: date-time}
                lastSuccessfulTime: {type: string, format: date-time}
                lastBackupName: {type: string}
                active:
                  type: array
                  items: {type: string}
                missedRuns: {type: integer, format: int64}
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
