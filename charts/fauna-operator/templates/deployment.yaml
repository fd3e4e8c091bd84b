apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "fauna-operator.labels" . | nindent 4 }}
    {{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  replicas: {{ .Values.replicas }}
  strategy:
    rollingUpdate: {maxUnavailable: 1, maxSurge: 1}
  selector:
    matchLabels: {{ include "fauna-operator.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "fauna-operator.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "fauna-operator.serviceAccount" . | quote }}
      terminationGracePeriodSeconds: 10
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- /* The image names a numeric user, so the pod needs no fixed ID. */}}
      {{- $restricted := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
      securityContext: {{ mergeOverwrite $restricted .Values.podSecurityContext | toYaml | nindent 8 }}
      {{- with .Values.extraInitContainers }}
      initContainers: {{ toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: operator
          image: {{ include "fauna-operator.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - run
            - --log-format=json
            - --member-image={{ include "fauna-operator.memberImage" . }}
            {{- range .Values.allowedImages }}
            - {{ printf "--allowed-image=%s" . | quote }}
            {{- end }}
            {{- range .Values.allowedEndpoints }}
            - {{ printf "--allowed-endpoint=%s" . | quote }}
            {{- end }}
            - --max-concurrent-upgrades={{ .Values.upgrades.maxConcurrent }}
            {{- if not .Values.upgrades.haltOnFailure }}
            - --continue-failed-upgrades
            {{- end }}
            - --lease-name={{ .Release.Name }}
            {{- range without (splitList "," (include "fauna-operator.namespaces" .)) "" }}
            - --namespace={{ . }}
            {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: TMPDIR, value: /dev/shm}   # an emptyDir would block `kubectl drain`
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports: [{name: health, containerPort: 8080}]
          startupProbe:   # on a busy node, startup can take longer than the liveness probe allows
            httpGet: {path: /livez, port: health}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 30   # a restart does not help a starved operator, and the standby takes over
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts: {{ toYaml .Values.extraVolumeMounts | nindent 12 }}
          resources: {{ toYaml .Values.resources | nindent 12 }}
        {{- with .Values.extraContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes: {{ toYaml .Values.extraVolumes | nindent 8 }}
      nodeSelector: {{ toYaml .Values.nodeSelector | nindent 8 }}
      tolerations:
        {{- with .Values.tolerations }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- /* Leave a failed node early. The Lease keeps a pod that is only cut off from acting. */}}
        {{- range list "not-ready" "unreachable" }}
        - {key: node.kubernetes.io/{{ . }}, operator: Exists, effect: NoExecute, tolerationSeconds: 15}
        {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range $weight, $key := dict "100" "kubernetes.io/hostname" "50" "topology.kubernetes.io/zone" }}
            - weight: {{ $weight }}
              podAffinityTerm:
                topologyKey: {{ $key }}
                labelSelector:
                  matchLabels: {{ include "fauna-operator.selector" $ | nindent 20 }}
            {{- end }}
        {{- end }}
{{- if and .Values.podDisruptionBudget (gt (int .Values.replicas) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "fauna-operator.labels" . | nindent 4 }}
spec:
  minAvailable: 1
  selector:
    matchLabels: {{ include "fauna-operator.selector" . | nindent 6 }}
{{- end }}
