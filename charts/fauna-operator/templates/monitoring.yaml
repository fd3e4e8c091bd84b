{{- $monitoring := .Values.monitoring }}
{{- $namespaces := without (splitList "," (include "fauna-operator.namespaces" .)) "" }}
{{- if include "fauna-operator.wanted" (list $monitoring.podMonitor . "monitoring.coreos.com/v1/PodMonitor") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "fauna-operator.labels" . | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{ include "fauna-operator.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: health
      path: /metrics
      interval: {{ $monitoring.scrapeInterval }}
      # The label `namespace` names a resource's namespace. The operator's own must not replace it.
      honorLabels: true
---
# Members present a certificate from their cluster's own CA, which Prometheus does not trust.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "fauna-operator.labels" . | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  namespaceSelector:
    {{- if $namespaces }}
    matchNames: {{ toYaml $namespaces | nindent 6 }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels: {fauna.dev/component: member}
  podTargetLabels: [fauna.dev/cluster, fauna.dev/role]
  podMetricsEndpoints:
    - port: admin
      scheme: https
      path: /metrics
      interval: {{ $monitoring.scrapeInterval }}
      tlsConfig: {insecureSkipVerify: true}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-archivers
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "fauna-operator.labels" . | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  namespaceSelector:
    {{- if $namespaces }}
    matchNames: {{ toYaml $namespaces | nindent 6 }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels: {fauna.dev/component: archive}
  podTargetLabels: [fauna.dev/cluster]
  podMetricsEndpoints:
    - {port: archive, path: /metrics, interval: {{ $monitoring.scrapeInterval }}}
{{- end }}
{{- if include "fauna-operator.wanted" (list $monitoring.prometheusRule . "monitoring.coreos.com/v1/PrometheusRule") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "fauna-operator.labels" . | nindent 4 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{ .Files.Get "files/alerts.yaml" | replace "RUNBOOKS" $monitoring.runbooks | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboards
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "fauna-operator.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data: {{ (.Files.Glob "dashboards/*.json").AsConfig | nindent 2 }}
{{- end }}
