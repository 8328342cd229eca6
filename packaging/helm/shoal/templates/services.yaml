# Gives each pod its name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "shoal.name" . }}-nodes
  labels: {{- include "shoal.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 6379, targetPort: client}
    - {name: bus, port: 16379, targetPort: bus}
---
# The first address for cluster clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "shoal.name" . }}
  labels: {{- include "shoal.labels" . | nindent 4 }}
spec:
  selector: {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 6379, targetPort: client}
{{- if .Values.forwarding.enabled }}
---
# The address for all other clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "shoal.name" . }}-forwarding
  labels: {{- include "shoal.labels" . | nindent 4 }}
  {{- with .Values.forwarding.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.forwarding.serviceType }}
  selector: {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - {name: forwarding, port: 6379, targetPort: forwarding}
{{- end }}
