# The FaunaDatabase custom resource. Run `make references` after changing it.
# A test checks that the defaults match operator/fauna_operator/controllers/database/model.py.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: faunadatabases.fauna.dev
spec:
  group: fauna.dev
  scope: Namespaced
  names:
    kind: FaunaDatabase
    listKind: FaunaDatabaseList
    plural: faunadatabases
    singular: faunadatabase
    shortNames: [fdatabase]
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
        - name: Database
          type: string
          jsonPath: .spec.name
        - name: Ready
          type: string
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Reason
          type: string
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Message
          type: string
          priority: 1
          jsonPath: .status.conditions[?(@.type=="Ready")].message
      schema:
        openAPIV3Schema:
          description: >-
            A FaunaDatabase declares a child database of a FaunaCluster, its schema and its keys.
            The operator writes each key to a Secret, so that applications do not need the root
            secret. Deleting the resource keeps the data unless `spec.reclaimPolicy` is Delete.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: self.metadata.name.size() <= 63
              message: the name must be at most 63 characters long, because it is used as a label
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
              description: The desired database, schema and keys.
              type: object
              required: [clusterRef, name]
              properties:
                clusterRef:
                  description: The FaunaCluster that holds the database. It cannot be changed.
                  type: object
                  required: [name]
                  x-kubernetes-validations:
                    - rule: self == oldSelf
                      message: clusterRef cannot be changed; create another FaunaDatabase
                  properties:
                    name:
                      description: The name of a FaunaCluster in the same namespace.
                      type: string
                      maxLength: 63
                      pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'
                name:
                  description: >-
                    The name of the child database. An existing database of this name is adopted.
                    The name cannot be changed.
                  type: string
                  maxLength: 255
                  pattern: '^[A-Za-z_][A-Za-z0-9_]*$'
                  x-kubernetes-validations:
                    - rule: self == oldSelf
                      message: name cannot be changed; create another FaunaDatabase
                typechecked:
                  description: >-
                    Whether schema changes are type checked, and queries unless their client turns
                    that off. It can be turned on only while the schema has no type errors. If this
                    field is absent, the operator does not change the setting, and a new database
                    inherits that of its parent, which is on by default.
                  type: boolean
                protected:
                  description: >-
                    Whether the database rejects deleting a collection or an index and shortening
                    retention, even with `schema.confirmDataLoss`. If this field is absent, the
                    operator does not change the setting.
                  type: boolean
                limits:
                  description: >-
                    The limits of the database together with its child databases. No key of the
                    database can change them. A limit that is omitted here is removed. If this field
                    is absent, the operator does not change the limits.
                  type: object
                  properties:
                    requestsPerSecond:
                      description: >-
                        The highest request rate, for all members together. Further requests get
                        status 429 with `Retry-After`.
                      type: integer
                      format: int32
                      minimum: 1
                    storage:
                      description: >-
                        The storage quota for documents, indexes and their history, such as `10Gi`.
                        Above it, only deletions are accepted.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - rule: >-
                            isQuantity(self) && !quantity(self).isLessThan(quantity('1Ki'))
                            && quantity(self).isLessThan(quantity('1Pi'))
                          message: storage must be a quantity from 1Ki to below 1Pi, such as 10Gi
                    queryTimeout:
                      description: >-
                        The longest time that a query may take, such as `5s`, whatever timeout its
                        client requests.
                      type: string
                      pattern: '^([0-9]{1,5}[hms]){1,3}$'
                      maxLength: 18
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]{1,5}[hms]){1,3}$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                        - rule: duration(self) >= duration('1s')
                          message: queryTimeout must be at least 1s
                schema:
                  description: >-
                    The complete schema of the database. The operator reverts changes that are made
                    in other ways. If this field is absent, the operator does not change the schema.
                  type: object
                  required: [configMapRef]
                  properties:
                    configMapRef:
                      description: >-
                        The ConfigMap with the schema. Each key that ends in `.fsl` is one file.
                      type: object
                      required: [name]
                      properties:
                        name:
                          description: The name of a ConfigMap in the same namespace.
                          type: string
                          maxLength: 253
                          pattern: '^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$'
                    confirmDataLoss:
                      description: >-
                        The code from `status.pendingDataLoss.confirmationCode`, which allows one
                        schema change that discards data. It confirms no other change, so it can
                        stay in the manifest.
                      type: string
                      maxLength: 64
                keys:
                  description: >-
                    The keys of the database's applications. Removing an entry revokes the key at
                    once and deletes its Secret.
                  type: array
                  maxItems: 32
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name, role]
                    properties:
                      name:
                        description: The name of the key, unique within this resource.
                        type: string
                        maxLength: 63
                        pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'
                      role:
                        description: >-
                          The key's role: admin, server, server-readonly, client, or a role that the
                          schema defines. A change takes effect at once and keeps the key's secret.
                        type: string
                        minLength: 1
                        maxLength: 255
                      secretName:
                        description: >-
                          The Secret to which the operator writes `FAUNA_SECRET`, `FAUNA_ENDPOINT`
                          and, with TLS, `ca.crt`. The default is the name of this resource, a
                          hyphen and the name of the key.
                        type: string
                        maxLength: 253
                        pattern: '^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$'
                      revision:
                        description: Change this number to replace the key with a new one.
                        type: integer
                        format: int32
                        minimum: 1
                        default: 1
                      overlap:
                        description: >-
                          How long the previous key stays valid after a rotation, such as `30m` or
                          `24h`. Use `0s` for a leaked key. Lowering it also shortens an overlap
                          that is in progress.
                        type: string
                        maxLength: 18
                        pattern: '^([0-9]{1,5}[hms]){1,3}$'
                        x-kubernetes-validations:
                          - rule: self.matches('^([0-9]{1,5}[hms]){1,3}$')
                            message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                        default: 1h
                endpoint:
                  description: >-
                    The URL to write to the Secrets as `FAUNA_ENDPOINT`. The default is the URL of
                    the cluster's Service. Set it if your own certificate has a different name.
                  type: string
                  maxLength: 2048
                  pattern: '^https?://[^\s]+$'
                reclaimPolicy:
                  description: >-
                    What happens when this resource is deleted. Retain keeps the database, its keys
                    and their Secrets. Delete removes all of them.
                  type: string
                  enum: [Retain, Delete]
                  default: Retain
            status:
              description: The observed state of the database.
              type: object
              default: {observedGeneration: -1}
              properties:
                observedGeneration:
                  description: The `metadata.generation` that this status describes.
                  type: integer
                  format: int64
                keys:
                  description: The keys that have been written to a Secret.
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        description: The name of the key.
                        type: string
                      secretName:
                        description: The name of the key's Secret.
                        type: string
                        pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'
                      revision:
                        description: The revision of the key that the Secret holds.
                        type: integer
                        format: int32
                pendingDataLoss:
                  description: The changes that discard data in a schema that is not applied yet.
                  type: object
                  properties:
                    changes:
                      description: A description of each change.
                      type: array
                      items:
                        type: string
                    confirmationCode:
                      description: The value of `spec.schema.confirmDataLoss` that allows them.
                      type: string
                conditions:
                  description: The conditions Ready, Reconciling and Stalled.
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
