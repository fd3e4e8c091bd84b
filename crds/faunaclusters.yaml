# The FaunaCluster custom resource. Run `make references` after changing it.
# A test checks that the defaults match operator/fauna_operator/model/desired.py.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: faunaclusters.fauna.dev
spec:
  group: fauna.dev
  scope: Namespaced
  names:
    kind: FaunaCluster
    listKind: FaunaClusterList
    plural: faunaclusters
    singular: faunacluster
    shortNames: [fauna]
    categories: [all]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
        scale:
          specReplicasPath: .spec.replicas
          statusReplicasPath: .status.replicas
          labelSelectorPath: .status.selector
      additionalPrinterColumns:
        - name: Phase
          type: string
          jsonPath: .status.phase
        - name: Desired
          type: integer
          jsonPath: .spec.replicas
        - name: Ready
          type: integer
          jsonPath: .status.readyReplicas
        - name: Voters
          type: integer
          jsonPath: .status.voters
        - name: Leader
          type: string
          jsonPath: .status.leader
        - name: Available
          type: string
          jsonPath: .status.conditions[?(@.type=="Available")].status
        - name: Reason
          type: string
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Role
          type: string
          jsonPath: .status.role
        - name: Lag
          type: integer
          jsonPath: .status.standby.lagSeconds
        - name: Recoverable
          type: string
          jsonPath: .status.conditions[?(@.type=="Recoverable")].status
        - name: Recovery Point
          type: string
          jsonPath: .status.backup.lastRecoverableTime
        - name: Last Backup
          type: date
          jsonPath: .status.backup.lastSuccessfulTime
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
        - name: Message
          type: string
          priority: 1
          jsonPath: .status.conditions[?(@.type=="Ready")].message
        - name: Progressing
          type: string
          priority: 1
          jsonPath: .status.conditions[?(@.type=="Progressing")].reason
        - name: Degraded
          type: string
          priority: 1
          jsonPath: .status.conditions[?(@.type=="Degraded")].reason
        - name: Operation
          type: string
          priority: 1
          jsonPath: .status.operation.type
        - name: Step
          type: string
          priority: 1
          jsonPath: .status.operation.step
        - name: Recoverable From
          type: string
          priority: 1
          jsonPath: .status.backup.firstRecoverableTime
        - name: Cluster ID
          type: string
          priority: 1
          jsonPath: .status.clusterID
      schema:
        openAPIV3Schema:
          description: >-
            A FaunaCluster is a replicated, strictly serializable document database. The operator
            runs each member in its own pod with its own PersistentVolumeClaim (PVC).
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: self.metadata.name.size() <= 40
              message: the name must be at most 40 characters long, because pod and Service names
                are derived from it
            - rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
              message: the name must begin with a letter and contain no dots, because Service
                names are derived from it
            - rule: '!self.metadata.name.matches(''-(read|leader|members)$'')'
              message: the name must not end in -read, -leader or -members, because it could conflict
                with the Services of another cluster
            - rule: >-
                !has(oldSelf.status) || !has(oldSelf.status.clusterID)
                || (has(oldSelf.status.bootstrapped) && oldSelf.status.bootstrapped)
                || (has(oldSelf.spec.bootstrap) && has(oldSelf.spec.bootstrap.restore)
                ? has(self.spec.bootstrap) && has(self.spec.bootstrap.restore)
                && self.spec.bootstrap.restore == oldSelf.spec.bootstrap.restore
                : !has(self.spec.bootstrap) || !has(self.spec.bootstrap.restore))
              message: bootstrap.restore cannot be changed while the cluster is being bootstrapped;
                delete the FaunaCluster and create it again to use another source
            - rule: >-
                !has(oldSelf.status) || !has(oldSelf.status.clusterID)
                || (has(oldSelf.status.bootstrapped) && oldSelf.status.bootstrapped)
                || (has(oldSelf.spec.standby) && has(oldSelf.spec.standby.source))
                == (has(self.spec.standby) && has(self.spec.standby.source))
              message: standby.source cannot be added or removed while the cluster is being
                bootstrapped; delete the FaunaCluster and create it again
            - rule: >-
                !has(self.spec.standby) || !has(self.spec.standby.source)
                || !has(self.spec.standby.source.storage.encryption)
                || !has(self.spec.backup) || !has(self.spec.backup.storage)
                || has(self.spec.backup.storage.encryption)
              message: a standby of an encrypted store must also set backup.storage.encryption,
                or its own backups would hold the same data unencrypted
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
              description: The desired state of the cluster.
              type: object
              required: [storage]
              properties:
                replicas:
                  description: >-
                    The number of members: 1, or 3 to 31. The largest odd number of members up
                    to `maxVoters` are voters. The others are read replicas. To stop all members,
                    set `hibernated`.
                  type: integer
                  format: int32
                  default: 3
                  minimum: 1
                  maximum: 31
                  x-kubernetes-validations:
                    - rule: self != 2
                      message: replicas must be 1, or 3 to 31; two members cannot tolerate the
                        failure of either
                maxVoters:
                  description: >-
                    The maximum number of voting members: 1, 3, 5 or 7. Three voters tolerate
                    one failure, five tolerate two and seven tolerate three.
                  type: integer
                  format: int32
                  default: 5
                  x-kubernetes-validations:
                    - rule: self in [1, 3, 5, 7]
                      message: maxVoters must be 1, 3, 5 or 7; an even number of voters adds no
                        fault tolerance
                image:
                  description: >-
                    The container image of the members and of their backup Jobs. Changing it starts
                    a rolling update.
                  type: object
                  default: {}
                  properties:
                    repository:
                      description: >-
                        The image name, without a tag. If omitted, the image that was installed with
                        the operator is used (the Helm value `memberImage`).
                      type: string
                      minLength: 1
                      maxLength: 255
                      x-kubernetes-validations:
                        - rule: self.matches('^([^/@ ]+/)*[^/@ :]+$')
                          message: repository must not contain a tag or a digest; use image.tag or
                            image.digest
                    tag:
                      description: >-
                        The image tag. If omitted, the members run the operator's version, and an
                        upgrade of the operator starts a rolling update.
                      type: string
                      pattern: ^[A-Za-z0-9_][A-Za-z0-9._-]{0,127}$
                    digest:
                      description: >-
                        The image digest, as `sha256:<hex>`. It takes precedence over the tag.
                      type: string
                      default: ''
                      pattern: ^(sha256:[0-9a-f]{64})?$
                    pullPolicy:
                      description: The image pull policy.
                      type: string
                      default: IfNotPresent
                      enum: [Always, IfNotPresent, Never]
                    pullSecrets:
                      description: The names of image pull Secrets in the same namespace.
                      type: array
                      default: []
                      maxItems: 8
                      items:
                        type: string
                        maxLength: 253
                        pattern: '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'
                storage:
                  description: >-
                    The persistent volume of each member. Ephemeral storage is not supported.
                  type: object
                  required: [size]
                  x-kubernetes-validations:
                    - rule: '!has(self.autoGrow) || !has(self.autoGrow.limit) || !isQuantity(self.autoGrow.limit)
                        || !isQuantity(self.size) || !quantity(self.autoGrow.limit).isLessThan(quantity(self.size))'
                      message: autoGrow.limit must not be less than size
                  properties:
                    autoGrow:
                      description: >-
                        Automatic expansion. When a volume is nearly full, the operator expands all
                        volumes by half, up to `limit`. It does not change `size`. The StorageClass
                        must allow expansion.
                      type: object
                      default: {}
                      properties:
                        limit:
                          description: >-
                            The largest size to which a volume grows automatically, such as `100Gi`.
                            If empty, volumes do not grow automatically.
                          type: string
                          default: ''
                          maxLength: 32
                          x-kubernetes-validations:
                            - rule: self == '' || isQuantity(self)
                              message: autoGrow.limit must be a quantity, such as 100Gi
                    size:
                      description: >-
                        The size of each volume, such as `20Gi`, and at least `128Mi`. Increasing
                        it expands existing volumes if their StorageClass allows expansion. Volumes
                        never shrink.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                          message: size must be a positive quantity, such as 20Gi
                        - rule: '!isQuantity(self) || !quantity(self).isLessThan(quantity(''128Mi''))'
                          message: size must be at least 128Mi, because a smaller volume has no room
                            for the log and its reserves
                    storageClassName:
                      description: >-
                        The StorageClass of the volumes. The operator replaces the members whose
                        volume has another class, one at a time. If omitted, new volumes use the
                        default StorageClass and existing volumes are kept.
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'
                    volumePolicy:
                      description: How the volumes of removed members are handled.
                      type: object
                      default: {}
                      properties:
                        quarantineFor:
                          description: >-
                            How long the PVC of a removed member is kept before the operator deletes
                            it. A change affects only PVCs that are quarantined afterwards.
                          type: string
                          default: 168h
                          maxLength: 16
                          pattern: ^([0-9]+[hms])+$
                          x-kubernetes-validations:
                            - rule: self.matches('^([0-9]+[hms])+$')
                              message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                resources:
                  description: >-
                    The CPU and memory of each member's container. Changing them starts a rolling
                    update. A member divides its memory limit into budgets. With a limit below
                    512Mi, large requests can get it killed.
                  type: object
                  default:
                    requests:
                      cpu: 500m
                      memory: 1Gi
                    limits:
                      memory: 1Gi
                  x-kubernetes-validations:
                    - rule: '[self.requests, self.limits].all(each, each.all(name, isQuantity(string(each[name]))))'
                      message: resources must be quantities, such as 500m or 2Gi
                    - rule: '[''cpu'', ''memory''].all(name, !(name in self.requests && name in
                        self.limits) || !isQuantity(string(self.requests[name])) || !isQuantity(string(self.limits[name]))
                        || quantity(string(self.requests[name])).compareTo(quantity(string(self.limits[name])))
                        <= 0)'
                      message: a request exceeds its limit; set both, because requests default
                        to cpu 500m and memory 1Gi, and limits default to memory 1Gi
                  properties:
                    requests:
                      description: The resource requests, by resource name.
                      type: object
                      default:
                        cpu: 500m
                        memory: 1Gi
                      maxProperties: 8
                      additionalProperties:
                        x-kubernetes-int-or-string: true
                        maxLength: 32
                        anyOf:
                          - type: integer
                          - type: string
                    limits:
                      description: The resource limits, by resource name.
                      type: object
                      default:
                        memory: 1Gi
                      maxProperties: 8
                      additionalProperties:
                        x-kubernetes-int-or-string: true
                        maxLength: 32
                        anyOf:
                          - type: integer
                          - type: string
                scheduling:
                  description: Constraints on the nodes that members run on.
                  type: object
                  default: {}
                  properties:
                    nodeAntiAffinity:
                      description: >-
                        `Required` never places two members on one node. `Preferred` allows it
                        when there are too few nodes. With `Required`, keep one spare node so
                        that a failed member can be replaced.
                      type: string
                      default: Required
                      enum: [Required, Preferred]
                    zoneSpread:
                      description: >-
                        Whether members must, should or need not be spread across zones.
                      type: string
                      default: Preferred
                      enum: [Required, Preferred, None]
                    zoneKey:
                      description: The node label that identifies a node's zone.
                      type: string
                      default: topology.kubernetes.io/zone
                      minLength: 1
                      maxLength: 317
                      pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$'
                    nodeSelector:
                      description: The labels that a node must have to run a member.
                      type: object
                      default: {}
                      additionalProperties:
                        type: string
                    tolerations:
                      description: The tolerations of the member pods.
                      type: array
                      default: []
                      maxItems: 32
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                    priorityClassName:
                      description: The PriorityClass of the members, the Jobs and the archiver.
                      type: string
                      default: ''
                      maxLength: 253
                      pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'
                inheritedMetadata:
                  description: >-
                    Labels and annotations for every object that the operator creates for the
                    cluster, including PVCs and the Secrets of its FaunaDatabases. A change restarts
                    no member. Malformed entries are ignored, and so are the keys of the operator
                    and of Kubernetes.
                  type: object
                  properties:
                    labels:
                      description: The labels to add.
                      type: object
                      maxProperties: 32
                      additionalProperties:
                        type: string
                        maxLength: 63
                    annotations:
                      description: The annotations to add.
                      type: object
                      maxProperties: 32
                      additionalProperties:
                        type: string
                        maxLength: 1024
                podTemplates:
                  description: >-
                    Partial pods that are merged into the pods that the operator creates. The key
                    selects the pods: `member`, `backup` (the Jobs that take and delete backups),
                    `restore`, `archive` (the log archiver and a standby's replayer), or `all`, which
                    is applied first. A change that affects the members starts a rolling update.
                  type: object
                  maxProperties: 5
                  x-kubernetes-validations:
                    - rule: self.all(key, key in ['all', 'member', 'backup', 'restore', 'archive'])
                      message: the keys of podTemplates must be all, member, backup, restore or
                        archive
                  additionalProperties:
                    description: The additions and changes to one kind of pod.
                    type: object
                    properties:
                      metadata:
                        description: >-
                          The metadata to add to the pods, and to their Job or Deployment. Keys
                          that begin with `fauna.dev/` are reserved.
                        type: object
                        properties:
                          labels:
                            description: The labels to add.
                            type: object
                            additionalProperties:
                              type: string
                          annotations:
                            description: The annotations to add.
                            type: object
                            additionalProperties:
                              type: string
                      spec:
                        description: >-
                          Any fields of a pod's spec (see `kubectl explain pod.spec`), such as
                          `serviceAccountName`, `affinity`, `topologySpreadConstraints` and
                          `volumes`. The entry of `containers` with the name `faunadb` changes the
                          operator's container, for example its `env` and `resources`. Other entries
                          add sidecars. Setting `securityContext`, even to `{}`, removes the default
                          `runAsUser`, `runAsGroup` and `fsGroup`.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                server:
                  description: >-
                    Settings of the database process in each member. Changing them starts a rolling
                    update.
                  type: object
                  default: {}
                  properties:
                    logLevel:
                      description: The least severe level of the events that members log.
                      type: string
                      default: info
                      enum: [info, warning, error]
                    logFormat:
                      description: The format of the members' log.
                      type: string
                      default: text
                      enum: [text, json]
                    queryTimeout:
                      description: >-
                        The longest time that a query may take, whatever timeout its client
                        requests: `1s` to `10m`. If omitted, it is `10m`.
                      type: string
                      maxLength: 16
                      pattern: ^([0-9]+[hms])+$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]+[hms])+$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                        - rule: duration(self) >= duration('1s') && duration(self) <= duration('10m')
                          message: queryTimeout must be between 1s and 10m
                    slowQueryMilliseconds:
                      description: >-
                        Members log each query that takes at least this many milliseconds, without
                        its values. 0 turns the slow-query log off. If omitted, it is 1000.
                      type: integer
                      minimum: 0
                      maximum: 600000
                    electionTimeoutMilliseconds:
                      description: >-
                        The shortest time without a message from the leader after which a member
                        starts an election. Members extend it when disks or the network are slow.
                        A higher value tolerates longer pauses, and delays every failover by as
                        much. If omitted, it is 500.
                      type: integer
                      minimum: 500
                      maximum: 10000
                    pauseBackgroundWork:
                      description: >-
                        Stops index builds and the removal of expired history in all databases.
                        Set it only while background work makes leaders fail. Until it is unset,
                        new indexes on large collections cannot be queried, and deleted data keeps
                        its disk space. If omitted, it is false.
                      type: boolean
                    idleTimeout:
                      description: >-
                        The time after which an idle client connection is closed: `1s` to `24h`.
                        If omitted, it is `75s`.
                      type: string
                      maxLength: 16
                      pattern: ^([0-9]+[hms])+$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]+[hms])+$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                        - rule: duration(self) >= duration('1s') && duration(self) <= duration('24h')
                          message: idleTimeout must be between 1s and 24h
                    console:
                      description: >-
                        Whether members serve the web console at `/console/` on the client port.
                        The console has only the privileges of the secret that its user enters.
                      type: boolean
                      default: true
                    http2:
                      description: >-
                        Whether members serve HTTP/2 on the client port, in addition to HTTP/1.1.
                        The JavaScript driver on Node.js and the streams of the JVM driver need it.
                      type: boolean
                      default: true
                    typechecked:
                      description: >-
                        Whether queries and schema changes in the root database are type checked.
                        A child database inherits the value unless it has its own.
                      type: boolean
                      default: true
                    corsOrigins:
                      description: >-
                        The origins of the web pages that may use the client API, such as
                        `https://app.example`, or `*` for all. Only an origin that is listed by name
                        may send requests with `credentials: "include"`. If omitted, requests from
                        web pages are refused. Other clients are not affected.
                      type: array
                      maxItems: 64
                      items:
                        type: string
                        maxLength: 300
                        pattern: ^(\*|[a-z][a-z0-9+.-]*://([a-z0-9._-]+|\[[0-9a-f:]+\])(:[0-9]{1,5})?)$
                    maxConnectionAge:
                      description: >-
                        The time after which a client is asked to use a new connection, so that
                        new members receive their share of the load: `1s` to `24h`. If omitted,
                        there is no limit.
                      type: string
                      maxLength: 16
                      pattern: ^([0-9]+[hms])+$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]+[hms])+$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                        - rule: duration(self) >= duration('1s') && duration(self) <= duration('24h')
                          message: maxConnectionAge must be between 1s and 24h
                    shutdownDelay:
                      description: >-
                        How long a terminating member keeps serving while it is removed from the
                        Services and its clients reconnect: `0s` to `10m`. Increase it for a load
                        balancer that is slow to remove endpoints.
                      type: string
                      default: 5s
                      maxLength: 16
                      pattern: ^([0-9]+[hms])+$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]+[hms])+$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                        - rule: duration(self) >= duration('0s') && duration(self) <= duration('10m')
                          message: shutdownDelay must be between 0s and 10m
                    shutdownTimeout:
                      description: >-
                        How long requests in progress may take after the shutdown delay: `0s` to
                        `10m`.
                      type: string
                      default: 15s
                      maxLength: 16
                      pattern: ^([0-9]+[hms])+$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]+[hms])+$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                        - rule: duration(self) >= duration('0s') && duration(self) <= duration('10m')
                          message: shutdownTimeout must be between 0s and 10m
                    queryCacheEntries:
                      description: >-
                        The most compiled queries that each member caches. If omitted, only their
                        memory is limited, in proportion to the member's memory limit.
                      type: integer
                      minimum: 0
                      maximum: 1000000
                    changeCacheKeys:
                      description: >-
                        The number of recently written keys that each member caches for event feeds
                        and streams. If omitted, it is 100000, which takes about 12 MB.
                      type: integer
                      minimum: 0
                      maximum: 100000000
                    jwksAllow:
                      description: >-
                        Host names and networks, such as `sso.auth.svc` or `10.1.0.0/16`, from which
                        members may fetch the keys of access providers. Public addresses are always
                        allowed. Every database's administrator can send requests to these hosts.
                      type: array
                      maxItems: 32
                      items:
                        type: string
                        maxLength: 253
                        pattern: '^(([a-z0-9]([-a-z0-9]*[a-z0-9])?[.])*[a-z]([-a-z0-9]*[a-z0-9])?|((25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])(/([12]?[0-9]|3[0-2]))?|[0-9a-f]*:[0-9a-f:]+(/[0-9]{1,3})?)$'
                    logRetentionSize:
                      description: >-
                        The most log that a member keeps for lagging members and for the log
                        archiver, such as `8Gi`. A member that is short of disk space keeps less.
                        If omitted, it is an eighth of the volume, and at most `4Gi`.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - rule: isQuantity(self) && !quantity(self).isLessThan(quantity('0'))
                          message: logRetentionSize must be a quantity, such as 8Gi
                services:
                  description: >-
                    How the Services for clients are exposed. The key selects the Service: `client`
                    (named like the cluster), `read` (`<cluster>-read`) or `leader`
                    (`<cluster>-leader`).
                  type: object
                  maxProperties: 3
                  x-kubernetes-validations:
                    - rule: self.all(key, key in ['client', 'read', 'leader'])
                      message: the keys of services must be client, read or leader
                  additionalProperties:
                    description: The options of one Service.
                    type: object
                    x-kubernetes-validations:
                      - rule: self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) ||
                          has(self.loadBalancerSourceRanges))
                        message: loadBalancerClass and loadBalancerSourceRanges require the type
                          LoadBalancer
                      - rule: self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)
                        message: externalTrafficPolicy requires the type NodePort or LoadBalancer
                    properties:
                      type:
                        description: The type of the Service.
                        type: string
                        default: ClusterIP
                        enum: [ClusterIP, NodePort, LoadBalancer]
                      labels:
                        description: Labels to add to the Service.
                        type: object
                        additionalProperties:
                          type: string
                      annotations:
                        description: >-
                          Annotations to add to the Service. Annotations that others add are kept.
                        type: object
                        additionalProperties:
                          type: string
                      ipFamilyPolicy:
                        description: Whether the Service has both an IPv4 and an IPv6 address.
                        type: string
                        enum: [SingleStack, PreferDualStack, RequireDualStack]
                      externalTrafficPolicy:
                        description: >-
                          `Local` routes external traffic only to members on the node that received
                          it.
                        type: string
                        enum: [Cluster, Local]
                      loadBalancerClass:
                        description: The load balancer implementation to use.
                        type: string
                      loadBalancerSourceRanges:
                        description: The CIDR ranges from which the load balancer accepts clients.
                        type: array
                        items:
                          type: string
                clusterDomain:
                  description: >-
                    The DNS domain of the Kubernetes cluster. The members' certificates cover the
                    fully qualified names in this domain.
                  type: string
                  default: cluster.local
                  maxLength: 100
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                networkPolicy:
                  description: >-
                    The NetworkPolicy `<cluster>-members`. It leaves the client port open, admits
                    only members to the peer port, and admits members, backup Jobs, the log
                    archiver, the replayer, the operator and the peers below to the admin port.
                  type: object
                  default: {}
                  properties:
                    enabled:
                      description: Create the NetworkPolicy. If false, the operator deletes it.
                      type: boolean
                      default: true
                    monitoringPeers:
                      description: >-
                        The scrapers of `/metrics`, which is on the admin port. If not set, these
                        are the pods in any namespace whose label `app.kubernetes.io/name` is
                        `prometheus` or `prometheus-agent`. An empty list admits no scraper.
                      type: array
                      maxItems: 32
                      items:
                        description: >-
                          A NetworkPolicyPeer, with `podSelector`, `namespaceSelector` or `ipBlock`.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                    extraPeers:
                      description: Further sources that may connect to the admin port.
                      type: array
                      maxItems: 32
                      items:
                        description: >-
                          A NetworkPolicyPeer, with `podSelector`, `namespaceSelector` or `ipBlock`.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                auth:
                  description: Authentication settings.
                  type: object
                  default: {}
                  properties:
                    rootSecret:
                      description: >-
                        The Secret that holds the root secret, which grants admin access to the
                        database. It must have at least 16 characters. Changing the value, or
                        this reference, rotates the root secret without restarting a member.
                      type: object
                      default: {}
                      properties:
                        name:
                          description: >-
                            The name of an existing Secret. If empty, the operator generates the
                            Secret `<cluster>-root`.
                          type: string
                          default: ''
                          maxLength: 253
                          pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'
                        key:
                          description: The key within the Secret.
                          type: string
                          default: secret
                          maxLength: 253
                          pattern: ^[-._a-zA-Z0-9]+$
                    rootSecretOverlap:
                      description: >-
                        How long a replaced root secret keeps working. Use `0s` if it has leaked.
                        A shorter value also applies to an overlap in progress, but a longer one
                        does not.
                      type: string
                      default: 1h
                      maxLength: 16
                      pattern: ^([0-9]{1,6}[hms])+$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]{1,6}[hms])+$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                tls:
                  description: >-
                    TLS for client connections. Traffic between members always uses mutual TLS.
                  type: object
                  default: {}
                  x-kubernetes-validations:
                    - rule: (has(self.mode) && self.mode == 'Secret') == (has(self.secret) &&
                        has(self.secret.serverSecretName) && self.secret.serverSecretName != '')
                      message: tls.secret.serverSecretName must be set if and only if tls.mode
                        is Secret
                  properties:
                    mode:
                      description: >-
                        `SelfSigned` serves HTTPS with a certificate from the cluster's own CA,
                        which is published in the ConfigMap `<cluster>-ca`. `Secret` serves HTTPS
                        with a certificate that you provide. `Disabled` serves plain HTTP, which
                        exposes secrets to the network.
                      type: string
                      default: SelfSigned
                      enum: [Disabled, SelfSigned, Secret]
                    secret:
                      description: The certificate to use in mode `Secret`.
                      type: object
                      default: {}
                      properties:
                        serverSecretName:
                          description: >-
                            The name of a Secret of type `kubernetes.io/tls`, such as one that
                            cert-manager writes. The certificate must cover every Service and
                            member name that clients connect to.
                          type: string
                          default: ''
                          maxLength: 253
                          pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                    extraDNSNames:
                      description: >-
                        Additional DNS names for the certificate in mode `SelfSigned`, such as
                        the name of an external load balancer.
                      type: array
                      default: []
                      maxItems: 32
                      items:
                        type: string
                        maxLength: 253
                        pattern: ^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        x-kubernetes-validations:
                          - rule: '!self.matches(''^[0-9.]+$'')'
                            message: extraDNSNames must be DNS names, not IP addresses; use
                              extraIPAddresses
                    extraIPAddresses:
                      description: >-
                        IP addresses for the certificate in mode `SelfSigned`, for clients that
                        connect to a load balancer or a node port by address.
                      type: array
                      default: []
                      maxItems: 32
                      items:
                        type: string
                        maxLength: 39
                        pattern: ^((0|[1-9][0-9]*)([.](0|[1-9][0-9]*)){3}|[0-9a-fA-F]{0,4}(:[0-9a-fA-F]{0,4})+)$
                        anyOf: [{format: ipv4}, {format: ipv6}]
                    caRotation:
                      description: >-
                        The replacement of the cluster's own CA. The operator starts it 60 days
                        plus `publishPeriod` before the CA expires, or when you request it.
                      type: object
                      default: {}
                      properties:
                        publishPeriod:
                          description: >-
                            How long the new CA is published before members use it, in mode
                            `SelfSigned`. Every client must restart or reload the CA in this
                            period. The default is 90 days, and the maximum is five years.
                          type: string
                          default: 2160h
                          maxLength: 20
                          pattern: ^([0-9]{1,6}[hms])+$
                          x-kubernetes-validations:
                            - rule: self.matches('^([0-9]{1,6}[hms])+$')
                              message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                            - rule: duration(self) <= duration('43800h')
                              message: publishPeriod must be at most 43800h
                        requestedAt:
                          description: >-
                            Set this to a new value, such as the current time, to start a rotation.
                            `kubectl fauna rotate-ca` sets it.
                          type: string
                          default: ''
                          maxLength: 64
                        immediate:
                          description: >-
                            Skip `publishPeriod` in a requested rotation, as after a leak of the
                            CA's key. Clients fail until they load the new CA. Automatic rotations
                            ignore this field.
                          type: boolean
                          default: false
                selfHealing:
                  description: Automatic replacement of members whose data is lost.
                  type: object
                  default: {}
                  properties:
                    enabled:
                      description: >-
                        Replace a member automatically when its volume is deleted, empty or corrupt,
                        or its node no longer exists.
                      type: boolean
                      default: true
                    maxReplacementsPerHour:
                      description: The maximum number of automatic replacements in one hour.
                      type: integer
                      default: 2
                      minimum: 0
                      maximum: 10
                    unreachableAfter:
                      description: >-
                        Also replace a member that the leader has been unable to reach for this
                        long, such as `10m`, even though its volume may be intact. The minimum
                        is `20s`. If empty, unreachable members are not replaced.
                      type: string
                      default: ''
                      maxLength: 16
                      pattern: ^([0-9]+[hms])*$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]+[hms])*$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                        - rule: self == '' || duration(self) >= duration('20s')
                          message: unreachableAfter must be empty or at least 20s
                updateStrategy:
                  description: >-
                    Settings for rolling updates, which restart one member at a time and the leader
                    last.
                  type: object
                  default: {}
                  properties:
                    allowRemoveFirst:
                      description: >-
                        If the new member in a replacement has had no node for 30 s, remove the
                        old member first to free its node. The cluster then has one member less
                        until the new one has joined. The only member of a cluster is never removed.
                      type: boolean
                      default: false
                    memberReadyTimeout:
                      description: >-
                        How long an updated member may take to become Ready. After this time the
                        rollout stops, and the member is rolled back to the last working pod template.
                        The time that it spends catching up with the leader does not count.
                      type: string
                      default: 15m
                      maxLength: 16
                      pattern: ^([0-9]+[hms])+$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]+[hms])+$')
                          message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                    minReadySeconds:
                      description: >-
                        How many seconds an updated member must stay Ready before the next member
                        is updated.
                      type: integer
                      default: 15
                      minimum: 0
                      maximum: 3600
                maintenanceWindow:
                  description: >-
                    The recurring period in which the operator may restart working members for a
                    rolling update. Repairs, rollbacks and `restartedAt` do not wait for it.
                  type: object
                  properties:
                    schedule:
                      description: >-
                        When the window opens: a cron expression with five fields (minute, hour,
                        day of month, month and day of week), or a macro such as `@weekly`. If
                        omitted, members are restarted at any time.
                      type: string
                      maxLength: 128
                      pattern: ^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|\S+( +\S+){4})$
                    duration:
                      description: >-
                        How long the window stays open. The minimum is `1m`. An update that is not
                        complete by then continues in the next window.
                      type: string
                      default: 4h
                      maxLength: 16
                      pattern: ^([0-9]+[hms])+$
                      x-kubernetes-validations:
                        - rule: self.matches('^([0-9]{1,5}[hms])+$') && duration(self) >= duration('1m')
                          message: use at least 1m, with the units h, m and s, such as 1h30m
                    timeZone:
                      description: The IANA time zone of the schedule, such as `Europe/Zurich`.
                      type: string
                      default: Etc/UTC
                      minLength: 1
                      maxLength: 64
                bootstrap:
                  description: >-
                    The initial data of the cluster. Existing volumes take precedence and are
                    adopted. Otherwise `restore` applies if it is set, and `existingBackups` if it is
                    not. Once the cluster is bootstrapped, this field has no effect.
                  type: object
                  properties:
                    existingBackups:
                      description: >-
                        What a new cluster does if `spec.backup.storage` holds the data of an earlier
                        cluster with the same namespace and name. `Stop` waits and reports what was
                        found. `Restore` restores the latest point of the newest such cluster once
                        that has stopped archiving, and accepts the loss of later writes. With both,
                        the cluster starts empty if there is no such data, and waits while the store
                        cannot be read. `Ignore` starts empty without reading the store. The field
                        can be changed while the cluster waits.
                      type: string
                      enum: [Stop, Restore, Ignore]
                      default: Stop
                    discardVolumes:
                      description: >-
                        Existing volumes that must not be adopted, as cluster IDs or PVC UIDs. They
                        are quarantined, not deleted. The new cluster gets another ID, so its own
                        volumes never match. A PersistentVolume without a PVC is listed by its own
                        UID.
                      type: array
                      maxItems: 64
                      items:
                        type: string
                        maxLength: 36
                        pattern: ^[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}$
                    restore:
                      description: >-
                        Initialize the cluster from a backup. The new cluster gets its own cluster
                        ID.
                      type: object
                      required: [storage]
                      x-kubernetes-validations:
                        - rule: '!has(self.targetTime) || !has(self.targetIndex)'
                          message: set at most one of targetTime and targetIndex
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
                            `NAMESPACE/NAME`. `faunadb list-backups` lists the names. It can be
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
                        targetTime:
                          description: >-
                            Restore to this point in time (RFC 3339), or to the `latest` recoverable
                            point, by replaying the log archive on top of the backup. Cannot be
                            combined with `targetIndex`.
                          type: string
                          maxLength: 40
                          pattern: ^(latest|\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d))$
                        targetIndex:
                          description: >-
                            Restore up to and including this Raft log index by replaying the log
                            archive on top of the backup. Log archiving must have been enabled.
                            Cannot be combined with `targetTime`.
                          type: integer
                          format: int64
                          minimum: 1
                        acceptDataLoss:
                          description: >-
                            Restore the latest recoverable point even if the store shows later
                            writes that cannot be restored, as after a gap or damage in the archive.
                            It never allows an earlier cluster of the same name to be selected.
                          type: boolean
                          default: false
                        timeout:
                          description: The time limit of the Job that restores the backup.
                          type: string
                          default: 12h
                          maxLength: 16
                          pattern: ^([0-9]+[hms])+$
                          x-kubernetes-validations:
                            - rule: self.matches('^([0-9]+[hms])+$')
                              message: use the units h, m and s, such as 1h30m, or 168h for 7 days
                backup:
                  description: Backup storage and log archiving for this cluster.
                  type: object
                  default: {}
                  x-kubernetes-validations:
                    - rule: '!has(self.archive) || !self.archive.enabled || has(self.storage)'
                      message: backup.archive requires backup.storage
                    - rule: '!has(self.autoRestore) || !self.autoRestore.enabled || has(self.storage)'
                      message: backup.autoRestore requires backup.storage
                  properties:
                    allowStorageOverride:
                      description: >-
                        Let a FaunaBackup of this cluster name any other storage in its own
                        `spec.storage`. Everyone who may create a FaunaBackup can then copy all data
                        to a store of their choice.
                      type: boolean
                      default: false
                    autoRestore:
                      description: >-
                        Automatic recovery from `spec.backup.storage` after the loss of every
                        member's volume.
                      type: object
                      default: {}
                      properties:
                        enabled:
                          description: >-
                            Restore the latest recoverable point when every volume is provably gone.
                            Writes after that point are lost. Members that are merely unreachable
                            never cause a restore.
                          type: boolean
                          default: false
                    archive:
                      description: >-
                        Continuous archiving of the Raft log to `spec.backup.storage`. Point-in-time
                        recovery requires it.
                      type: object
                      default: {}
                      properties:
                        enabled:
                          description: Run a log archiver for this cluster.
                          type: boolean
                          default: false
                    storage:
                      description: >-
                        The storage for the log archive, and for FaunaBackups that do not specify
                        their own. Set exactly one of `s3`, `gcs`, `azure` and `pvc`.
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
                                - rule: self == '' || (isURL(self) && url(self).getScheme() in
                                    ['http', 'https'])
                                  message: endpoint must be a URL that begins with http:// or
                                    https://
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
                                    The name of a Secret with the keys `access-key-id` and `secret-access-key`,
                                    and optionally `session-token` and `ca.crt`. If empty, the
                                    pod uses the credentials that its environment provides.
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
                                The key prefix. A backup is stored under `<prefix>/<cluster
                                ID>/<backup ID>/`.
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
                                    The name of a Secret with the key `account-key` or `sas-token`.
                                    If empty, the pod uses its workload identity.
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
                                    The key in the Secret that holds the certificates in PEM format.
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
                                A relative directory within the volume. If empty, the root of
                                the volume is used.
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
                standby:
                  description: >-
                    Makes the cluster a read-only standby. A new cluster is seeded from `source`,
                    and a running primary is demoted. Removing the field does not make a standby
                    writable; only `promote` does.
                  type: object
                  x-kubernetes-validations:
                    - rule: '!has(self.reseed) || has(self.source) || (!self.reseed.afterGap && !has(self.reseed.confirm))'
                      message: standby.reseed requires standby.source
                  properties:
                    source:
                      description: >-
                        The cluster to follow, which must archive its log. The standby reads only
                        the store and never connects to the source.
                      type: object
                      required: [storage]
                      x-kubernetes-validations:
                        - rule: has(self.clusterName) || has(self.clusterID)
                          message: standby.source must set clusterName or clusterID
                      properties:
                        storage:
                          description: >-
                            The source's `spec.backup.storage`, to which read access is enough. Set
                            exactly one of `s3`, `gcs`, `azure` and `pvc`.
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
                          description: The source, as `NAMESPACE/NAME`.
                          type: string
                          maxLength: 128
                          pattern: ^[a-z0-9][-a-z0-9]*/[a-z0-9][-a-z0-9]*$
                        clusterID:
                          description: >-
                            The `status.clusterID` of the source. It is needed only if the name is
                            ambiguous.
                          type: string
                          pattern: ^[0-9a-f]{32}$
                    delay:
                      description: >-
                        Apply only transactions that are older than this, such as `1h`. A new
                        standby starts from the newest backup that is old enough, or else the oldest.
                      type: string
                      maxLength: 16
                      pattern: ^([0-9]{1,6}[hms])+$
                      x-kubernetes-validations:
                        - rule: duration(self) <= duration('8760h')
                          message: standby.delay must be at most 8760h
                    promote:
                      description: >-
                        Make the standby writable, after it has applied everything in the store. The
                        field has no effect afterwards. Removing it earlier withdraws the request.
                      type: object
                      required: [confirm]
                      x-kubernetes-validations:
                        - rule: has(self.token) || self.acceptDataLoss
                          message: standby.promote requires the source's demotion token, or
                            acceptDataLoss, because the source may still accept writes
                        - rule: '!has(self.token) || !has(self.targetTime)'
                          message: standby.promote.token cannot be combined with targetTime
                      properties:
                        confirm:
                          description: >-
                            The standby's current `status.confirmationCode`. With any other value,
                            the request has no effect.
                          type: string
                          maxLength: 16
                          pattern: ^(primary|standby)-[0-9a-f]{8}$
                        token:
                          description: >-
                            The `status.standby.demotionToken` of the demoted source. The promotion
                            waits for the source's last entry, so no acknowledged write is lost.
                          type: string
                          minLength: 1
                          maxLength: 512
                        acceptDataLoss:
                          description: >-
                            Promote without a token. Writes that the source has not archived are
                            lost, and nothing stops a source that is still running. This also undoes
                            a demotion.
                          type: boolean
                          default: false
                        targetTime:
                          description: >-
                            Apply no transaction after this time (RFC 3339). The request is refused
                            if the standby has already passed it.
                          type: string
                          format: date-time
                          maxLength: 40
                          pattern: ^2\d{3}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)$
                        force:
                          description: >-
                            Promote with the data that the standby has, even if the store is
                            unreachable, the replayer is not running or the replay has stopped. A
                            `token` must still be reached.
                          type: boolean
                          default: false
                    demote:
                      description: >-
                        Demote a cluster that was promoted earlier. Without this field, such a
                        cluster stays writable if an old manifest is applied again.
                      type: object
                      required: [confirm]
                      properties:
                        confirm:
                          description: >-
                            The primary's current `status.confirmationCode`. With any other value,
                            the request has no effect.
                          type: string
                          maxLength: 16
                          pattern: ^(primary|standby)-[0-9a-f]{8}$
                    reseed:
                      description: >-
                        Replace the standby's data with a new copy from the source. It serves no
                        queries meanwhile, and its old volumes are quarantined.
                      type: object
                      default: {}
                      properties:
                        afterGap:
                          description: >-
                            Reseed automatically if a gap or a damaged segment has stopped the replay
                            for a minute, and the source has a later backup.
                          type: boolean
                          default: false
                        confirm:
                          description: >-
                            Reseed once, if this is the standby's current `status.confirmationCode`.
                          type: string
                          maxLength: 16
                          pattern: ^(primary|standby)-[0-9a-f]{8}$
                        discardWrites:
                          description: >-
                            Let `confirm` reseed a demoted cluster, whose own writes may exist
                            nowhere else.
                          type: boolean
                          default: false
                paused:
                  description: >-
                    Pause reconciliation. The operator changes nothing but continues to update
                    the status.
                  type: boolean
                  default: false
                hibernated:
                  description: >-
                    Stop all members and keep their volumes. Set it to false to resume with the
                    same data. Scheduled backups and log archiving are suspended meanwhile.
                  type: boolean
                  default: false
                restartedAt:
                  description: >-
                    The time at which a rolling restart was last requested. Any new value restarts
                    the members one at a time. It does not schedule a restart. Removing the field
                    neither cancels a restart nor causes one.
                  type: string
                  format: date-time
                replaceMembers:
                  description: >-
                    The IDs of members to replace with new members on new volumes, such as 2 for
                    `orders-2`. Each new member joins before the old one is removed. IDs are never
                    reused, so an entry has no effect afterwards and may stay in the manifest.
                  type: array
                  maxItems: 256
                  x-kubernetes-list-type: set
                  items:
                    type: integer
                    format: int32
                    minimum: 1
                    maximum: 1000000
                enablePDB:
                  description: >-
                    Keep a PodDisruptionBudget that protects the quorum during node drains. It
                    blocks the drain of a one-member cluster's node. Set it to false to accept
                    the downtime instead.
                  type: boolean
                  default: true
                deletionProtection:
                  description: >-
                    Reject attempts to delete this resource. This requires Kubernetes 1.30 or
                    later and the chart's admission policies.
                  type: boolean
                  default: false
            status:
              description: The most recently observed state of the cluster.
              type: object
              # Without a status, kstatus would report a new resource as healthy.
              default: {observedGeneration: -1}
              x-kubernetes-validations:
                - rule: '!has(oldSelf.clusterID) || !has(self.clusterID) || self.clusterID ==
                    oldSelf.clusterID'
                  message: status.clusterID is immutable once set
                - rule: '!has(oldSelf.bootstrapped) || !oldSelf.bootstrapped || !has(self.bootstrapped)
                    || self.bootstrapped'
                  message: status.bootstrapped cannot change from true to false
                - rule: '!has(oldSelf.incarnation) || !has(self.incarnation) || self.incarnation
                    >= oldSelf.incarnation'
                  message: status.incarnation cannot decrease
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
                  description: >-
                    A one-word summary of the cluster's state, such as Running, Scaling, Degraded
                    or QuorumLost. Use the conditions in automation.
                  type: string
                clusterID:
                  description: >-
                    The random ID that the cluster received when it was created. It never changes.
                  type: string
                incarnation:
                  description: >-
                    A counter that increases with each in-place restore or quorum recovery. Members
                    reject peers from another incarnation.
                  type: integer
                bootstrapMemberID:
                  description: >-
                    The ID of the member that starts the current incarnation. The other members
                    join it.
                  type: integer
                nextMemberID:
                  description: >-
                    The ID that the next new member will receive. Member IDs are never reused.
                  type: integer
                bootstrapped:
                  description: >-
                    Whether the Raft cluster has been initialized. The operator never initializes
                    a cluster twice.
                  type: boolean
                initAttempts:
                  description: >-
                    The number of times that the operator has tried to initialize the Raft cluster.
                  type: integer
                appliedRestores:
                  description: >-
                    The last 256 FaunaRestores that were applied to this data, as the name and a
                    hash of the source. A FaunaRestore in this list is never carried out again.
                  type: array
                  items:
                    type: string
                backupSubpath:
                  description: >-
                    The subfolder of the backup storage that holds this cluster's backups and log
                    archive. It is set only if the cluster started from copied volumes.
                  type: string
                bootstrapSource:
                  description: >-
                    The point that `spec.bootstrap.existingBackups` selected as the initial data.
                  type: object
                  required: [clusterID, backupID, index, time]
                  properties:
                    clusterID:
                      description: The ID of the earlier cluster.
                      type: string
                    backupID:
                      description: The backup on top of which the log archive is replayed.
                      type: string
                    index:
                      description: The index of the last log entry that is restored.
                      type: integer
                      format: int64
                    time:
                      description: The time of the last transaction that is restored.
                      type: string
                    subfolder:
                      description: The `status.backupSubpath` of the earlier cluster, if it had one.
                      type: string
                role:
                  description: >-
                    `Primary` or `Standby`, as the leader last reported it. A standby refuses writes.
                  type: string
                confirmationCode:
                  description: >-
                    The value that a request in `spec.standby` must have as its `confirm`. It changes
                    with every promotion, demotion, reseed, restore and quorum recovery.
                  type: string
                standby:
                  description: The state of a standby. The condition Replaying shows its health.
                  type: object
                  properties:
                    archive:
                      description: >-
                        The folder of the log archive that the standby follows. It is absent while a
                        demoted cluster has writes of its own.
                      type: string
                    lagSeconds:
                      description: >-
                        The age of the data that the standby serves, including `spec.standby.delay`.
                        It is updated when it has changed by 10 s plus a tenth of the backlog. The
                        members' metrics have the exact value.
                      type: integer
                      format: int64
                    demotionToken:
                      description: >-
                        The token with which another standby can be promoted without losing a write.
                        It appears when the demoted cluster's last entry is archived.
                      type: string
                promotion:
                  description: The cluster's latest promotion.
                  type: object
                  required: [time, lastTransactionTime]
                  properties:
                    time:
                      description: When the cluster became writable.
                      type: string
                    lastTransactionTime:
                      description: >-
                        The time of the last transaction before the promotion. Later transactions of
                        the source are not in this cluster.
                      type: string
                    backupName:
                      description: The FaunaBackup that the operator created after the promotion.
                      type: string
                restartedAt:
                  description: The last value of `spec.restartedAt`, even if that has been removed.
                  type: string
                nextMaintenanceWindow:
                  description: When the next maintenance window opens, if the spec has one.
                  type: string
                  format: date-time
                upgrade:
                  description: >-
                    The rolling update that an operator upgrade has caused, from the cluster's turn
                    until all members are stable.
                  type: object
                  properties:
                    template:
                      description: The hash of the new pod template.
                      type: string
                    state:
                      description: >-
                        `Rolling` while the cluster has its turn, `Suspended` while it waits for
                        another, or `Failed`, which halts the upgrade of the other clusters.
                      type: string
                    startedAt:
                      description: When the cluster's latest turn began.
                      type: string
                      format: date-time
                restoreOrigin:
                  description: >-
                    How the current incarnation started, if a FaunaRestore or a copied volume
                    started it.
                  type: object
                  properties:
                    restore:
                      description: The name of the FaunaRestore. It is empty for a copied volume.
                      type: string
                    uid:
                      description: The UID of the FaunaRestore, or of the PVC of the copied volume.
                      type: string
                    member:
                      description: The ID of the member that starts the incarnation.
                      type: integer
                    fromIncarnation:
                      description: The incarnation that was replaced.
                      type: integer
                    fromSurvivor:
                      description: >-
                        True if the data came from a surviving member, and false if it came from
                        a backup.
                      type: boolean
                    minTimestampMicros:
                      description: >-
                        The lower bound for transaction timestamps in the new incarnation, in
                        microseconds since the Unix epoch.
                      type: integer
                      format: int64
                    completed:
                      description: Whether the restore has finished.
                      type: boolean
                recovery:
                  description: >-
                    The FaunaRestore that is in progress on this cluster, if any.
                  type: object
                  properties:
                    restore:
                      description: The name of the FaunaRestore.
                      type: string
                    phase:
                      description: The phase of the FaunaRestore.
                      type: string
                restored:
                  description: >-
                    The position reached by the most recent restore from a backup.
                  type: object
                  properties:
                    index:
                      description: The Raft index of the last restored entry.
                      type: integer
                      format: int64
                    term:
                      description: The Raft term of the last restored entry.
                      type: integer
                      format: int64
                    stateHash:
                      description: The hash of the restored database state.
                      type: string
                    clusterID:
                      description: The ID of the cluster that was backed up.
                      type: string
                    backupID:
                      description: The ID of the backup that was restored.
                      type: string
                memberWatermarks:
                  description: >-
                    The furthest log position observed on each member, updated about once a minute.
                    A recovery uses it to avoid issuing a timestamp twice.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [memberID]
                  items:
                    type: object
                    required: [memberID]
                    properties:
                      memberID:
                        description: The ID of the member.
                        type: string
                      index:
                        description: The highest Raft log index observed on the member.
                        type: integer
                        format: int64
                      timestampCeilingMicros:
                        description: >-
                          The highest timestamp ceiling observed on the member, in microseconds
                          since the Unix epoch.
                        type: integer
                        format: int64
                      observedAt:
                        description: The time of the observation.
                        type: string
                        format: date-time
                replicas:
                  description: The current number of members.
                  type: integer
                  format: int32
                image:
                  description: The image that `spec.image` resolves to, including any defaults.
                  type: string
                selector:
                  description: >-
                    The label selector of the member pods, for the scale subresource.
                  type: string
                readyReplicas:
                  description: The number of members whose pod is Ready.
                  type: integer
                  format: int32
                updatedReplicas:
                  description: The number of members that run the current pod template.
                  type: integer
                  format: int32
                voters:
                  description: The number of voters in the committed Raft configuration.
                  type: integer
                healthyVoters:
                  description: >-
                    The number of voters that are in contact with the leader, including the leader.
                  type: integer
                learners:
                  description: >-
                    The number of non-voting members: read replicas, and new members that are
                    catching up.
                  type: integer
                leader:
                  description: The pod name of the current Raft leader.
                  type: string
                term:
                  description: >-
                    The current Raft term. It increases with every leader election.
                  type: integer
                  format: int64
                configuration:
                  description: >-
                    The log position of the committed Raft membership configuration.
                  type: object
                  properties:
                    incarnation:
                      description: The incarnation in which the configuration was committed.
                      type: integer
                    term:
                      description: The Raft term of the configuration entry.
                      type: integer
                      format: int64
                    index:
                      description: The Raft index of the configuration entry.
                      type: integer
                      format: int64
                members:
                  description: The state of each member.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    properties:
                      name:
                        description: The name of the member's pod.
                        type: string
                      memberID:
                        description: The member's ID in the Raft configuration.
                        type: string
                      claimName:
                        description: The name of the member's PVC.
                        type: string
                      volumeState:
                        description: >-
                          The free space on the member's volume: Healthy, NearlyFull or Full. It is
                          empty until the member has reported it.
                        type: string
                      node:
                        description: The node that runs the member's pod.
                        type: string
                      role:
                        description: The member's Raft role, such as Leader, Voter or Learner.
                        type: string
                      state:
                        description: >-
                          The member's state, such as Member, CatchingUp, DiskStalled, Isolated (cut
                          off from the leader), Starting, Waiting (to join), Unreachable,
                          Unschedulable, Quarantined (its data directory is unusable), Removed,
                          NoPod or NoVolume, or the reason that its pod is not running, such as
                          ImagePullBackOff.
                        type: string
                      pendingReplacement:
                        description: >-
                          Why the member is going to be replaced: Requested if it is listed in
                          `spec.replaceMembers`, or StorageClass if its volume has another class.
                        type: string
                      problem:
                        description: Why the member's pod is not running, as Kubernetes reports it.
                        type: string
                      ready:
                        description: Whether the member's pod is Ready.
                        type: boolean
                      version:
                        description: The database version that the member reports.
                        type: string
                operation:
                  description: >-
                    The operation in progress. It is absent when the cluster is idle.
                  type: object
                  properties:
                    type:
                      description: >-
                        The kind of operation: Bootstrap, AddMember, RemoveMember, ReplaceMember,
                        Rollout or Hibernate.
                      type: string
                    step:
                      description: The current step of the operation.
                      type: string
                    member:
                      description: The name of the member that the step applies to.
                      type: string
                    startedAt:
                      description: The time when the operation started.
                      type: string
                      format: date-time
                    blockedBy:
                      description: What the operation is waiting for, if anything.
                      type: string
                tls:
                  description: The cluster's own CA and the certificates that it signs.
                  type: object
                  properties:
                    caFingerprint:
                      description: The SHA-256 fingerprint of the CA that signs new certificates.
                      type: string
                    caExpiresAt:
                      description: When that CA expires.
                      type: string
                      format: date-time
                    certificatesExpireAt:
                      description: When the first of the certificates in the members' Secrets expires.
                      type: string
                      format: date-time
                    observedRequest:
                      description: The last `spec.tls.caRotation.requestedAt` that was acted on.
                      type: string
                    rotation:
                      description: The CA rotation in progress. It is absent if there is none.
                      type: object
                      properties:
                        phase:
                          description: >-
                            `Trusting` adds the new CA, `Reissuing` replaces the certificates, and
                            `Dropping` removes the old CA.
                          type: string
                        newCAFingerprint:
                          description: The SHA-256 fingerprint of the new CA.
                          type: string
                        switchAt:
                          description: >-
                            The time from which members may use the new CA. Clients must have loaded
                            it by then. It is set once the new CA is published.
                          type: string
                          format: date-time
                        waitingFor:
                          description: The pods, Secrets and ConfigMaps that this phase waits for.
                          type: array
                          items: {type: string}
                rootSecret:
                  description: The progress of a rotation of the root secret.
                  type: object
                  properties:
                    generation:
                      description: >-
                        The version of the set of valid root secrets. It rises when a secret is
                        added or removed.
                      type: integer
                      format: int64
                    loadedGeneration:
                      description: The last generation that all running members had loaded.
                      type: integer
                      format: int64
                    overlapEndsAt:
                      description: When the last previous root secret stops working, if there is one.
                      type: string
                      format: date-time
                volumeSize:
                  description: >-
                    The largest size that a member's PVC requests. After automatic growth, it
                    exceeds `spec.storage.size`.
                  type: string
                quarantinedVolumes:
                  description: >-
                    The PVCs of former members that are retained but no longer used.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    properties:
                      name:
                        description: The name of the PVC.
                        type: string
                      deleteAfter:
                        description: >-
                          The time after which the operator deletes the PVC. Without a time, the
                          PVC is kept until you delete it.
                        type: string
                backup:
                  description: >-
                    The times to which this cluster can be restored from spec.backup.storage, and a
                    summary of its FaunaBackups.
                  type: object
                  properties:
                    firstRecoverableTime:
                      description: The earliest time to which the cluster can be restored.
                      type: string
                      format: date-time
                    lastRecoverableTime:
                      description: >-
                        The latest time to which the cluster can be restored. While the log is being
                        archived, this field is updated about once a minute.
                      type: string
                      format: date-time
                    recoverableRanges:
                      description: >-
                        The recoverable times in ascending order. A time between two ranges cannot
                        be restored. Only the oldest range and the 19 newest ones are listed.
                      type: array
                      items:
                        type: object
                        required: [from, to]
                        properties:
                          from:
                            description: The first time of the range.
                            type: string
                            format: date-time
                          to:
                            description: >-
                              The last time of the range. It equals the first time for a backup that
                              no archived log follows.
                            type: string
                            format: date-time
                    checkedTime:
                      description: >-
                        The time when the recoverable times were computed from the objects in the
                        store.
                      type: string
                      format: date-time
                    checkedStore:
                      description: >-
                        A hash of the cluster ID and the storage settings that the recoverable times
                        apply to. The times are removed when either changes.
                      type: string
                    baseBackupAttempts:
                      description: >-
                        The number of base backups that the operator has started since the cluster
                        was last recoverable. Each one doubles the delay before the next.
                      type: integer
                    lastBaseBackupTime:
                      description: The time when the operator last started such a backup.
                      type: string
                      format: date-time
                    lastSuccessfulName:
                      description: The name of the most recent completed backup.
                      type: string
                    lastSuccessfulTime:
                      description: The time when the most recent completed backup finished.
                      type: string
                      format: date-time
                    lastFailedName:
                      description: The name of the most recent failed backup.
                      type: string
                    lastFailedTime:
                      description: The time when the most recent failed backup failed.
                      type: string
                      format: date-time
                    lastVerifiedTime:
                      description: The time when a backup was last verified.
                      type: string
                      format: date-time
                conditions:
                  description: >-
                    The cluster's conditions. Available shows whether a quorum is serving clients,
                    and Ready shows whether the cluster also matches its spec.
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
