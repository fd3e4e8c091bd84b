{{- range $name, $_ := .Values.schemas }}
{{- if not (hasKey $.Values.databases $name) }}
{{- fail (printf "schemas.%s belongs to no database. Add databases.%s, or correct the name" $name $name) }}
{{- end }}
{{- end }}
{{- range $name, $given := .Values.databases }}
{{- $added := dict "clusterRef" (dict "name" (include "fauna-cluster.name" $)) "name" (replace "-" "_" $name) }}
{{- with get $.Values.schemas $name }}
{{- if ($given.schema).configMapRef }}
{{- fail (printf "database %s has two schemas. Remove schemas.%s or databases.%s.schema.configMapRef" $name $name $name) }}
{{- end }}
{{- /* A new name changes the FaunaDatabase, so `--wait` waits for the new schema. */}}
{{- $configMap := printf "%s-schema-%s" $name (toJson . | sha256sum | trunc 8) }}
{{- $_ := set $added "schema" (dict "configMapRef" (dict "name" $configMap)) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $configMap | quote }}
  labels: {{- include "fauna-cluster.labels" $ | nindent 4 }}
data: {{ toJson . }}
{{- end }}
{{- $spec := mergeOverwrite $added $given }}
{{- /* Helm never deletes a resource whose deletion would delete the database. */}}
{{- $keep := eq (toString $spec.deletionPolicy) "Delete" }}
---
{{ include "fauna-cluster.resource" (list $ "FaunaDatabase" $name $spec $keep) }}
{{- end }}
