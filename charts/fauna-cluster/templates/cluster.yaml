{{- $name := include "fauna-cluster.name" . }}
{{- $spec := include "fauna-cluster.spec" . | fromJson }}
{{- /* `helm upgrade --set` forgets all earlier values, which must not end the backups unnoticed. */}}
{{- if and .Release.IsUpgrade (not (hasKey $spec "backup")) }}
{{- with (((lookup "fauna.dev/v1beta1" "FaunaCluster" .Release.Namespace $name).spec).backup).storeRef }}
{{- fail (printf "these values have no objectStore, so FaunaCluster %s would stop its backups to %s. Pass all your values again, or add --reuse-values. To stop the backups, add --set-json 'cluster.backup={}'" $name .name) }}
{{- end }}
{{- end }}
{{- /* A cluster with deletion protection outlives its release, and so must its backups. */}}
{{- $keep := $spec.deletionProtection }}
---
{{ include "fauna-cluster.resource" (list . "FaunaCluster" $name $spec $keep) }}
{{- with .Values.objectStore }}
---
{{ include "fauna-cluster.resource" (list $ "FaunaObjectStore" $name . $keep) }}
{{- end }}
{{- if and ($spec.backup).storeRef .Values.scheduledBackup }}
{{- $added := dict "template" (dict "spec" (dict "clusterRef" (dict "name" $name))) }}
{{- $schedule := mergeOverwrite $added .Values.scheduledBackup }}
---
{{ include "fauna-cluster.resource" (list . "FaunaScheduledBackup" $name $schedule $keep) }}
{{- end }}
