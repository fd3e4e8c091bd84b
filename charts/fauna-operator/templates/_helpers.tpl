{{/* The watched namespaces, separated by commas. Empty if all namespaces are watched. */}}
{{- define "fauna-operator.namespaces" -}}
{{- if and .Values.watchAllNamespaces .Values.watchNamespaces -}}
{{- fail "watchAllNamespaces watches every namespace: leave watchNamespaces empty" -}}
{{- end -}}
{{- if not .Values.watchAllNamespaces -}}
{{- join "," (default (list .Release.Namespace) .Values.watchNamespaces) -}}
{{- end -}}
{{- end -}}

{{/* The name prefix of cluster-scoped objects, which is unique for each release. */}}
{{- define "fauna-operator.global" -}}
{{ .Release.Namespace }}-{{ .Release.Name }}
{{- end -}}

{{- define "fauna-operator.selector" -}}
app.kubernetes.io/name: fauna-operator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* A valid label value for a version, which can be long and can contain "+", as Flux's do. */}}
{{- define "fauna-operator.labelValue" -}}
{{ regexReplaceAll "[^A-Za-z0-9_.-]" . "_" | trunc 63 | trimAll "_.-" | quote }}
{{- end -}}

{{- define "fauna-operator.labels" -}}
{{ include "fauna-operator.selector" . }}
app.kubernetes.io/version: {{ include "fauna-operator.labelValue" .Chart.AppVersion }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "fauna-operator.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version) }}
{{- end -}}

{{- define "fauna-operator.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end -}}

{{/* The default image of the members: faunadb, with the registry and the tag of the operator. */}}
{{- define "fauna-operator.memberImage" -}}
{{- $sibling := append (initial (splitList "/" .Values.image.repository)) "faunadb" | join "/" -}}
{{ .Values.memberImage.repository | default $sibling }}:{{ .Values.memberImage.tag | default .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{- define "fauna-operator.serviceAccount" -}}
{{ .Values.serviceAccount.name | default .Release.Name }}
{{- end -}}

{{- define "fauna-operator.account" -}}
system:serviceaccount:{{ .Release.Namespace }}:{{ include "fauna-operator.serviceAccount" . }}
{{- end -}}

{{/* "true" if an optional object is enabled, or is set to Auto and its API exists. */}}
{{- define "fauna-operator.wanted" -}}
{{- $wanted := index . 0 -}}
{{- if or (eq (toString $wanted) "true") (and (eq (toString $wanted) "Auto") ((index . 1).Capabilities.APIVersions.Has (index . 2))) -}}
true
{{- end -}}
{{- end -}}

{{/* The operator's permissions in a namespace. A test compares them with its API calls. */}}
{{- define "fauna-operator.rules" -}}
- apiGroups: [fauna.dev]   # a restore can create its target cluster
  resources: [faunaclusters]
  verbs: [get, list, watch, create]
- apiGroups: [fauna.dev]
  resources: [faunaobjectstores, faunarestores, faunascheduledbackups]
  verbs: [get, list, watch]
- apiGroups: [fauna.dev]   # spec.backup.autoRestore creates a restore, and deletes it to retry
  resources: [faunarestores]
  verbs: [create, delete]
- apiGroups: [fauna.dev]   # schedules create and delete backups; patch manages the finalizer
  resources: [faunabackups]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [fauna.dev]   # patch manages the finalizer
  resources: [faunadatabases, faunarolechanges]
  verbs: [get, list, watch, patch]
- apiGroups: [fauna.dev]
  resources: [faunaclusters/status, faunadatabases/status, faunaobjectstores/status, faunabackups/status, faunascheduledbackups/status, faunarestores/status, faunarolechanges/status]
  verbs: [update]
- apiGroups: [batch]   # patch suspends a finished Job that a sidecar keeps running
  resources: [jobs]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [apps]   # the log archiver, and the replayer of a standby
  resources: [deployments]
  verbs: [get, create, patch, delete]
- apiGroups: [""]
  resources: [persistentvolumeclaims, namespaces]   # to detect missing storage and namespace deletion
  verbs: [get]
- apiGroups: [""]
  resources: [pods, persistentvolumeclaims]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, create, patch]
- apiGroups: [""]   # delete removes the Secrets of removed members and of removed FaunaDatabase keys
  resources: [secrets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, create, patch]
- apiGroups: [policy]   # delete is for spec.podDisruptionBudget.enabled: false
  resources: [poddisruptionbudgets]
  verbs: [get, list, create, patch, delete]
- apiGroups: [networking.k8s.io]   # delete is for spec.networkPolicy.enabled: false
  resources: [networkpolicies]
  verbs: [get, list, create, patch, delete]
- apiGroups: [events.k8s.io]   # list: to report why a pod or Job does not start
  resources: [events]
  verbs: [create, list]
{{- end -}}
