{{- define "fauna-cluster.name" -}}
{{ .Values.name | default .Release.Name }}
{{- end -}}

{{- define "fauna-cluster.labels" -}}
app.kubernetes.io/name: fauna-cluster
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* A custom resource, from a list: the context, the kind, the name, the spec, and whether to keep it. */}}
{{- define "fauna-cluster.resource" -}}
apiVersion: fauna.dev/v1beta1
kind: {{ index . 1 }}
metadata:
  name: {{ index . 2 | quote }}
  labels: {{- include "fauna-cluster.labels" (first .) | nindent 4 }}
  {{- if last . }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
  {{- end }}
spec: {{- index . 3 | toYaml | nindent 2 }}
{{- end -}}

{{/* The spec of the FaunaCluster, as JSON. The user's fields win. */}}
{{- define "fauna-cluster.spec" -}}
{{- $added := dict -}}
{{- if or .Values.objectStore ((.Values.cluster).backup).storeRef -}}
{{- $store := dict "name" (include "fauna-cluster.name" .) -}}
{{- $_ := set $added "backup" (dict "storeRef" $store "archive" (dict "enabled" true)) -}}
{{- $_ := set $added "bootstrap" (dict "existingBackups" "Restore") -}}
{{- end -}}
{{ mergeOverwrite $added (.Values.cluster | default dict) | toJson }}
{{- end -}}

{{/*
The image of the test. Helm renders a test when it installs the release, before the cluster's status
names an image. The operator's chart therefore records the image in the namespaces that it names.
*/}}
{{- define "fauna-cluster.testImage" -}}
{{- $members := (.Values.cluster).image | default dict -}}
{{- if .Values.test.image -}}
{{ .Values.test.image }}
{{- else if and $members.repository $members.digest -}}
{{ $members.repository }}@{{ $members.digest }}
{{- else if $members.repository -}}
{{ $members.repository }}:{{ $members.tag | default .Chart.AppVersion }}
{{- else -}}
{{- $image := "docker.io/library/python:3.15-slim-trixie" -}}
{{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items -}}
{{- if eq (dig "labels" "app.kubernetes.io/name" "" .metadata) "fauna-operator" -}}
{{- $image = (.data).memberImage | default $image -}}
{{- end -}}
{{- end -}}
{{ $image }}
{{- end -}}
{{- end -}}
