{{- if and (hasSuffix "%" (toString .Values.maxmemory)) (not (dig "limits" "memory" "" .Values.resources)) }}
{{- fail "A percentage in maxmemory needs resources.limits.memory. Otherwise each pod takes it from the whole machine." }}
{{- end }}
{{- if and .Values.tls.requireClientCertificates (not .Values.tls.existingSecret) }}
{{- fail "tls.requireClientCertificates needs tls.existingSecret." }}
{{- end }}
{{- if and .Values.clusterFork (not .Values.clusterName) }}
{{- fail "clusterFork needs clusterName, the name of the new cluster." }}
{{- end }}
{{- include "shoal.refuseOtherVolumes" . }}
{{- include "shoal.refuseSecondPodDown" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "shoal.name" . }}
  labels: {{- include "shoal.labels" . | nindent 4 }}
  annotations:
    checksum/pods: {{ include "shoal.node" . | sha256sum | quote }}
spec:
  replicas: {{ include "shoal.pods" . }}
  serviceName: {{ include "shoal.name" . }}-nodes
  # No pod is ready before the others run. An upgrade still restarts one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "shoal.selector" . | nindent 6 }}
  template: {{- include "shoal.node" . | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size | quote }}
