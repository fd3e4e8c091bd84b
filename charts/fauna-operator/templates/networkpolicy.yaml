{{- if .Values.networkPolicy.enabled }}
{{- $namespaces := without (splitList "," (include "fauna-operator.namespaces" .)) "" }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "fauna-operator.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{ include "fauna-operator.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  {{- with .Values.networkPolicy.monitoringPeers }}
  ingress:
    - ports: [{port: 8080, protocol: TCP}]
      from: {{ toYaml . | nindent 8 }}
  {{- end }}
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]   # a platform may name the API server by DNS
    - ports:
        {{- range .Values.networkPolicy.apiServerPorts }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
      {{- with .Values.networkPolicy.apiServerPeers }}
      to: {{ toYaml . | nindent 8 }}
      {{- end }}
    {{- range $component, $ports := dict "member" (list 8443 8444) "archive" (list 8080) }}
    - ports:
        {{- range $ports }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
      to:
        - podSelector:
            matchLabels: {fauna.dev/component: {{ $component }}}
          {{- if $namespaces }}
          namespaceSelector:
            matchExpressions:
              - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson $namespaces }}}
          {{- else }}
          namespaceSelector: {}
          {{- end }}
    {{- end }}
{{- end }}
