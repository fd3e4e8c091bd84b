# Default values. docs/reference/helm-values.md describes each of them.
image:
  repository: fauna-operator
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
memberImage:
  repository: ""
  tag: ""
allowedImages: []
allowedEndpoints: []
upgrades:
  maxConcurrent: 0
  haltOnFailure: true
replicas: 2
watchNamespaces: []
watchAllNamespaces: false
crds:
  install: true
rbac:
  nodes: true
  userRoles: true
  aggregateClusterRoles: false
  leaseReaders: ["system:authenticated"]
admissionPolicies:
  enabled: true
  protectClusters: true
  protectClaims: true
  protectBackups: true
  exemptNamespaceController: false
resources:
  requests: {cpu: 250m, memory: 128Mi, ephemeral-storage: 64Mi}
  limits: {memory: 256Mi}
podDisruptionBudget: true
networkPolicy:
  enabled: false
  apiServerPorts: [443, 6443]
  apiServerPeers: []
  monitoringPeers:
    - namespaceSelector: {}
      podSelector:
        matchExpressions:
          - {key: app.kubernetes.io/name, operator: In, values: [prometheus, prometheus-agent]}
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
podSecurityContext: {}
serviceAccount:
  create: true
  name: ""
  annotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
extraContainers: []
extraInitContainers: []
monitoring:
  podMonitor: Auto
  prometheusRule: Auto
  dashboard: false
  scrapeInterval: 30s
  labels: {}
  runbooks: docs/runbooks
