{{- /* The chart fauna-cluster reads this for `helm test`. Its user may have access to no other namespace. */}}
{{- range without (splitList "," (include "fauna-operator.namespaces" .)) "" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-images
  namespace: {{ quote . }}
  labels: {{ include "fauna-operator.labels" $ | nindent 4 }}
data:
  memberImage: {{ include "fauna-operator.memberImage" $ | quote }}
{{- end }}
