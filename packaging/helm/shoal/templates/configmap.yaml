apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "shoal.name" . }}
  labels: {{- include "shoal.labels" . | nindent 4 }}
data:
  shoal.conf: |
    {{- include "shoal.config" . | trim | nindent 4 }}
  # These numbers are not in the template of the pods, so that a new size restarts no pod.
  shards: {{ .Values.shards | quote }}
  replicas: {{ .Values.replicas | quote }}
