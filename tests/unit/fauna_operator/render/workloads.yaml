encrypted: {archive: ca502d4313ca, backup: d3897654da18, delete: 0d2d323b5dd8, inspect: a1485c007b3d,
  listing: a72b1d57994a, load: d40e31d83de3, restore: 7d72adb1c4ad, validate: daafa637beab}
minimal:
  archive:
    apiVersion: apps/v1
    kind: Deployment
    metadata:
      annotations: {fauna.dev/template-hash: 7c0178f467a5}
      labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: archive}
      name: orders-archive
      namespace: default
      ownerReferences:
      - {apiVersion: fauna.dev/v1beta1, controller: true, kind: FaunaCluster, name: orders, uid: 00000001-uid}
    spec:
      replicas: 1
      revisionHistoryLimit: 0
      selector:
        matchLabels: {fauna.dev/cluster: orders, fauna.dev/component: archive}
      strategy:
        rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
        type: RollingUpdate
      template:
        metadata:
          annotations: {fauna.dev/template-hash: 7c0178f467a5}
          labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: archive}
        spec:
          automountServiceAccountToken: false
          containers:
          - args: [backup, archive, '--members=orders-members.default.svc:8444', --tls-dir=/etc/faunadb/tls,
              --cluster-id=6f1c2b0e9a7d4f53b8e1d2c3a4f5e607, --cluster-name=default/orders, '--listen=:8080',
              --check-only, '--store=s3://backups', --credentials-dir=/etc/faunadb/store]
            image: faunadb:latest
            imagePullPolicy: IfNotPresent
            name: faunadb
            ports:
            - {containerPort: 8080, name: archive}
            readinessProbe:
              httpGet: {path: /readyz, port: 8080}
              periodSeconds: 5
              timeoutSeconds: 5
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 100m, ephemeral-storage: 64Mi, memory: 256Mi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - {mountPath: /etc/faunadb/tls, name: tls, readOnly: true}
            - {mountPath: /etc/faunadb/store, name: store, readOnly: true}
          enableServiceLinks: false
          restartPolicy: Always
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile: {type: RuntimeDefault}
          terminationGracePeriodSeconds: 10
          tolerations:
          - {effect: NoExecute, key: node.kubernetes.io/not-ready, operator: Exists, tolerationSeconds: 15}
          - {effect: NoExecute, key: node.kubernetes.io/unreachable, operator: Exists, tolerationSeconds: 15}
          volumes:
          - name: tls
            secret: {defaultMode: 288, secretName: orders-backup-tls}
          - name: store
            secret: {defaultMode: 288, secretName: s3}
  backup:
    apiVersion: batch/v1
    kind: Job
    metadata:
      annotations: {fauna.dev/may-overlap: 'true', fauna.dev/template-hash: e0161f33e939}
      labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/backup: one, fauna.dev/cluster: orders,
        fauna.dev/component: backup}
      name: one-backup
      namespace: default
      ownerReferences:
      - {apiVersion: fauna.dev/v1beta1, controller: true, kind: FaunaBackup, name: one, uid: 00000007-uid}
    spec:
      activeDeadlineSeconds: 60
      backoffLimit: 3
      podFailurePolicy:
        rules:
        - action: FailJob
          onExitCodes:
            containerName: faunadb
            operator: In
            values: [64, 65]
        - action: Ignore
          onPodConditions:
          - {status: 'True', type: DisruptionTarget}
      podReplacementPolicy: Failed
      template:
        metadata:
          labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/backup: one, fauna.dev/cluster: orders,
            fauna.dev/component: backup}
        spec:
          affinity:
            podAntiAffinity:
              preferredDuringSchedulingIgnoredDuringExecution:
              - podAffinityTerm:
                  labelSelector:
                    matchLabels: {fauna.dev/cluster: orders, fauna.dev/role: leader}
                  topologyKey: kubernetes.io/hostname
                weight: 100
              - podAffinityTerm:
                  labelSelector:
                    matchLabels: {fauna.dev/cluster: orders, fauna.dev/component: member}
                  topologyKey: kubernetes.io/hostname
                weight: 50
          automountServiceAccountToken: false
          containers:
          - args: [backup, create, '--members=orders-1.orders-members.default.svc:8444,orders-2.orders-members.default.svc:8444,orders-3.orders-members.default.svc:8444',
              --tls-dir=/etc/faunadb/tls, --cluster-id=6f1c2b0e9a7d4f53b8e1d2c3a4f5e607, --backup-id=one-e38ca4d2,
              --cluster-name=default/orders, --verify=checksum, --prefer=follower, --scratch-dir=/scratch,
              '--store=s3://backups', --credentials-dir=/etc/faunadb/store]
            env:
            - {name: FAUNADB_ALLOW_EXISTING_BACKUP, value: 'true'}
            - {name: FAUNADB_SCRATCH_RESERVED_BYTES, value: '134217728'}
            - {name: FAUNADB_PERMANENT_EXIT_CODE, value: '65'}
            image: faunadb:latest
            imagePullPolicy: IfNotPresent
            name: faunadb
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 50m, ephemeral-storage: 192Mi, memory: 256Mi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - {mountPath: /etc/faunadb/tls, name: tls, readOnly: true}
            - {mountPath: /scratch, name: scratch}
            - {mountPath: /etc/faunadb/store, name: store, readOnly: true}
            - {mountPath: /tmp, name: tmp}
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile: {type: RuntimeDefault}
          terminationGracePeriodSeconds: 10
          tolerations:
          - {effect: NoExecute, key: node.kubernetes.io/not-ready, operator: Exists, tolerationSeconds: 15}
          - {effect: NoExecute, key: node.kubernetes.io/unreachable, operator: Exists, tolerationSeconds: 15}
          volumes:
          - name: tls
            secret: {defaultMode: 288, secretName: orders-backup-tls}
          - emptyDir: {}
            name: scratch
          - name: store
            secret: {defaultMode: 288, secretName: s3}
          - emptyDir: {sizeLimit: 32Mi}
            name: tmp
      ttlSecondsAfterFinished: 604800
  delete:
    apiVersion: batch/v1
    kind: Job
    metadata:
      annotations: {fauna.dev/may-overlap: 'true', fauna.dev/template-hash: 229013975cdf}
      labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/backup: one, fauna.dev/cluster: orders,
        fauna.dev/component: delete}
      name: one-delete
      namespace: default
      ownerReferences:
      - {apiVersion: fauna.dev/v1beta1, controller: true, kind: FaunaBackup, name: one, uid: 00000007-uid}
    spec:
      activeDeadlineSeconds: 900
      backoffLimit: 3
      podFailurePolicy:
        rules:
        - action: FailJob
          onExitCodes:
            containerName: faunadb
            operator: In
            values: [64, 65]
        - action: Ignore
          onPodConditions:
          - {status: 'True', type: DisruptionTarget}
      podReplacementPolicy: Failed
      template:
        metadata:
          labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/backup: one, fauna.dev/cluster: orders,
            fauna.dev/component: delete}
        spec:
          automountServiceAccountToken: false
          containers:
          - args: [backup, delete, --cluster-id=6f1c2b0e9a7d4f53b8e1d2c3a4f5e607, --backup-id=one-e38ca4d2,
              '--store=s3://backups', --credentials-dir=/etc/faunadb/store]
            env:
            - {name: FAUNADB_PERMANENT_EXIT_CODE, value: '65'}
            image: faunadb:latest
            imagePullPolicy: IfNotPresent
            name: faunadb
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 50m, ephemeral-storage: 64Mi, memory: 256Mi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - {mountPath: /etc/faunadb/store, name: store, readOnly: true}
            - {mountPath: /tmp, name: tmp}
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile: {type: RuntimeDefault}
          terminationGracePeriodSeconds: 10
          tolerations:
          - {effect: NoExecute, key: node.kubernetes.io/not-ready, operator: Exists, tolerationSeconds: 15}
          - {effect: NoExecute, key: node.kubernetes.io/unreachable, operator: Exists, tolerationSeconds: 15}
          volumes:
          - name: store
            secret: {defaultMode: 288, secretName: s3}
          - emptyDir: {sizeLimit: 32Mi}
            name: tmp
      ttlSecondsAfterFinished: 604800
  inspect:
    apiVersion: batch/v1
    kind: Job
    metadata:
      annotations: {fauna.dev/pvc-uid: pvc, fauna.dev/template-hash: 8154bbb375ac}
      labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: inspect}
      name: orders-inspect-48c268cd
      namespace: default
      ownerReferences:
      - {apiVersion: fauna.dev/v1beta1, controller: true, kind: FaunaCluster, name: orders, uid: 00000001-uid}
    spec:
      backoffLimit: 3
      template:
        metadata:
          labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: inspect}
        spec:
          automountServiceAccountToken: false
          containers:
          - args: [volume, inspect, --summary, /var/lib/faunadb]
            image: faunadb:latest
            imagePullPolicy: IfNotPresent
            name: faunadb
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 500m, ephemeral-storage: 64Mi, memory: 1Gi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - {mountPath: /var/lib/faunadb, name: data, readOnly: true}
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile: {type: RuntimeDefault}
          terminationGracePeriodSeconds: 10
          volumes:
          - name: data
            persistentVolumeClaim: {claimName: data-orders-1, readOnly: false}
      ttlSecondsAfterFinished: 600
  listing:
    apiVersion: v1
    kind: Pod
    metadata:
      generateName: fauna-backup-list-
      labels: {fauna.dev/component: listing}
    spec:
      activeDeadlineSeconds: 60
      automountServiceAccountToken: false
      containers:
      - args: [backup, list, '--store=s3://backups', --credentials-dir=/etc/faunadb/store, --json]
        image: faunadb:latest
        imagePullPolicy: IfNotPresent
        name: faunadb
        resources:
          limits: {cpu: 500m, memory: 1Gi}
          requests: {cpu: 50m, ephemeral-storage: 64Mi, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - {mountPath: /etc/faunadb/store, name: store, readOnly: true}
      enableServiceLinks: false
      restartPolicy: Never
      securityContext:
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 1
      volumes:
      - name: store
        secret: {defaultMode: 292, secretName: s3}
  load:
    apiVersion: batch/v1
    kind: Job
    metadata:
      annotations: {fauna.dev/may-overlap: 'true', fauna.dev/pvc-uid: u, fauna.dev/template-hash: e50b54f4c074}
      labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: load}
      name: l
      namespace: default
      ownerReferences:
      - {apiVersion: fauna.dev/v1beta1, controller: true, kind: FaunaRestore, name: r, uid: u}
    spec:
      activeDeadlineSeconds: 43200
      backoffLimit: 3
      podFailurePolicy:
        rules:
        - action: FailJob
          onExitCodes:
            containerName: faunadb
            operator: In
            values: [64, 65]
        - action: Ignore
          onPodConditions:
          - {status: 'True', type: DisruptionTarget}
      podReplacementPolicy: Failed
      template:
        metadata:
          labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: load}
        spec:
          automountServiceAccountToken: false
          containers:
          - args: [backup, restore-database, '--store=s3://backups', --from-cluster-id=c, --backup-id=b,
              --from-database=shop, --database=shop, '--members=orders-members.default.svc:8444', --tls-dir=/etc/faunadb/tls,
              --cluster-id=c, --scratch-dir=/scratch, --operation-id=u]
            env:
            - {name: FAUNADB_SCRATCH_RESERVED_BYTES, value: '134217728'}
            - {name: FAUNADB_PERMANENT_EXIT_CODE, value: '65'}
            image: faunadb:latest
            imagePullPolicy: IfNotPresent
            name: faunadb
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 500m, ephemeral-storage: 192Mi, memory: 1Gi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - {mountPath: /etc/faunadb/tls, name: tls, readOnly: true}
            - {mountPath: /scratch, name: scratch}
            - {mountPath: /tmp, name: tmp}
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile: {type: RuntimeDefault}
          terminationGracePeriodSeconds: 10
          tolerations:
          - {effect: NoExecute, key: node.kubernetes.io/not-ready, operator: Exists, tolerationSeconds: 15}
          - {effect: NoExecute, key: node.kubernetes.io/unreachable, operator: Exists, tolerationSeconds: 15}
          volumes:
          - name: tls
            secret: {defaultMode: 288, secretName: orders-load-tls}
          - emptyDir: {}
            name: scratch
          - emptyDir: {sizeLimit: 256Mi}
            name: tmp
  restore:
    apiVersion: batch/v1
    kind: Job
    metadata:
      annotations: {fauna.dev/pvc-uid: pvc, fauna.dev/template-hash: 21816705fa6e}
      labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: restore}
      name: r
      namespace: default
      ownerReferences:
      - {apiVersion: fauna.dev/v1beta1, controller: true, kind: FaunaCluster, name: orders, uid: 00000001-uid}
    spec:
      activeDeadlineSeconds: 3600
      backoffLimit: 3
      podFailurePolicy:
        rules:
        - action: FailJob
          onExitCodes:
            containerName: faunadb
            operator: In
            values: [64, 65]
      template:
        metadata:
          labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: restore}
        spec:
          automountServiceAccountToken: false
          containers:
          - args: [backup, restore, '--store=s3://backups', --from-cluster-id=c, --backup-id=b, --data-dir=/var/lib/faunadb,
              --cluster-id=c, --incarnation=1, --member-id=1, --name=orders-1.orders-members.default.svc,
              --cluster-name=default/orders]
            env:
            - {name: FAUNADB_PERMANENT_EXIT_CODE, value: '65'}
            image: faunadb:latest
            imagePullPolicy: IfNotPresent
            name: faunadb
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 500m, ephemeral-storage: 64Mi, memory: 1Gi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - {mountPath: /var/lib/faunadb, name: data}
            - {mountPath: /tmp, name: tmp}
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile: {type: RuntimeDefault}
          terminationGracePeriodSeconds: 10
          volumes:
          - name: data
            persistentVolumeClaim: {claimName: data-orders-1}
          - emptyDir: {sizeLimit: 256Mi}
            name: tmp
  validate:
    apiVersion: batch/v1
    kind: Job
    metadata:
      annotations: {fauna.dev/may-overlap: 'true', fauna.dev/pvc-uid: pvc, fauna.dev/template-hash: 387c9cdaa79b}
      labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: restore}
      name: r
      namespace: default
      ownerReferences:
      - {apiVersion: fauna.dev/v1beta1, controller: true, kind: FaunaCluster, name: orders, uid: 00000001-uid}
    spec:
      activeDeadlineSeconds: 3600
      backoffLimit: 3
      podFailurePolicy:
        rules:
        - action: FailJob
          onExitCodes:
            containerName: faunadb
            operator: In
            values: [64, 65]
      template:
        metadata:
          labels: {app.kubernetes.io/managed-by: fauna-operator, fauna.dev/cluster: orders, fauna.dev/component: restore}
        spec:
          automountServiceAccountToken: false
          containers:
          - args: [backup, restore, '--store=s3://backups', --from-cluster-id=c, --backup-id=b, --data-dir=/var/lib/faunadb,
              --cluster-id=c, --incarnation=1, --member-id=1, --name=orders-1.orders-members.default.svc,
              --dry-run]
            env:
            - {name: FAUNADB_PERMANENT_EXIT_CODE, value: '65'}
            image: faunadb:latest
            imagePullPolicy: IfNotPresent
            name: faunadb
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 500m, ephemeral-storage: 64Mi, memory: 1Gi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - {mountPath: /var/lib/faunadb, name: data}
            - {mountPath: /tmp, name: tmp}
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile: {type: RuntimeDefault}
          terminationGracePeriodSeconds: 10
          tolerations:
          - {effect: NoExecute, key: node.kubernetes.io/not-ready, operator: Exists, tolerationSeconds: 15}
          - {effect: NoExecute, key: node.kubernetes.io/unreachable, operator: Exists, tolerationSeconds: 15}
          volumes:
          - emptyDir: {sizeLimit: 64Mi}
            name: data
          - emptyDir: {sizeLimit: 256Mi}
            name: tmp
scheduled: {archive: 075d0d1fa80c, backup: f49ed7a753aa, delete: aec590914d88, inspect: 12a1b4e2ba8b,
  listing: 47bf0e1776b4, load: 024e79395b2b, restore: 7b315460b9cf, validate: 8d7de0908fb9}
templated: {archive: 0cb8903da997, backup: 13440ae61a50, delete: 4f00abba3385, inspect: c25679e82985,
  listing: 09bc72ad3d79, load: d4aca1874996, restore: 602a45a075cf, validate: fedaf5857ae6}
volume: {archive: 595da3879180, backup: 9dc0a45456f4, delete: 02fb8ff83a11, inspect: a1485c007b3d, listing: ce9c5ed329cf,
  load: 47c00a17bbb6, restore: e1b11421d115, validate: 5718bd043ef8}
