{{- $labels := merge (include "shoal.labels" . | fromYaml) .Values.metrics.labels }}
{{- if .Values.metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "shoal.name" . }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {{- omit (include "shoal.selector" . | fromYaml) "app.kubernetes.io/component" | toYaml | nindent 6 }}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [node, backup]}
  podMetricsEndpoints:
    - port: metrics
{{- end }}
{{- if .Values.metrics.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "shoal.name" . }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yaml" | trim | nindent 2 }}
    {{- if .Values.metrics.podMonitor }}
    - name: shoal-size
      rules:
        {{- $wanted := dict "shoal" (include "shoal.pods" .) }}
        {{- if .Values.backup.target }}{{ $_ := set $wanted "backup" 1 }}{{ end }}
        {{- range $container, $pods := $wanted }}
        - record: shoal:pods:wanted
          expr: vector({{ $pods }})
          labels: {job: {{ $.Release.Namespace }}/{{ include "shoal.name" $ }}, container: {{ $container }}}
        {{- end }}
    {{- end }}
{{- end }}
