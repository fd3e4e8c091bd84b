{{- /* The test has a database and a key of its own, so its image never gets the root secret. */}}
{{- $cluster := include "fauna-cluster.name" . }}
{{- $name := printf "%s-helm-test" $cluster }}
{{- $key := dict "name" "key" "role" "server" "secretName" $name }}
{{- $spec := dict "clusterRef" (dict "name" $cluster) "name" "fauna_helm_test" "keys" (list $key) "deletionPolicy" "Delete" }}
---
apiVersion: fauna.dev/v1beta1
kind: FaunaDatabase
metadata:
  name: {{ $name }}
  labels: {{- include "fauna-cluster.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- /* The chart's fields win here, so that the test can delete no other database. */}}
spec: {{ merge $spec .Values.test.database | toJson }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  labels: {{ merge (dict) .Values.test.podLabels (include "fauna-cluster.labels" . | fromYaml) | toJson }}
  annotations:
    helm.sh/hook: test
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  imagePullSecrets:
    {{- range ((.Values.cluster).image).pullSecrets }}
    - name: {{ quote . }}
    {{- end }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: test
      image: {{ include "fauna-cluster.testImage" . | quote }}
      command: [python3, -c, {{ .Files.Get "files/write_and_read.py" | toJson }}, /key]
      resources:
        requests: {cpu: 10m, memory: 64Mi}
        limits: {memory: 64Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: key, mountPath: /key, readOnly: true}
  volumes:
    - {name: key, secret: {secretName: {{ $name }}}}
