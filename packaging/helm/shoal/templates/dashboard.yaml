{{- /* `helm upgrade --reuse-values` from 0.2.0 lacks the defaults. */ -}}
{{- $dashboard := .Values.dashboard | default dict }}
{{- if $dashboard.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "shoal.name" . }}-dashboard
  namespace: {{ $dashboard.namespace | default .Release.Namespace | quote }}
  {{- $labels := $dashboard.labels | default (dict "grafana_dashboard" "1") }}
  labels: {{- merge (include "shoal.labels" . | fromYaml) $labels | toYaml | nindent 4 }}
  {{- with $dashboard.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  shoal.json: |
    {{- .Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
