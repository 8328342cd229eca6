{{- $copy := .Values.copy }}
{{- if $copy.source }}
{{- if and (hasPrefix "/" $copy.source) (not $copy.existingFilesSecret) }}
{{- fail "A file in copy.source needs copy.existingFilesSecret." }}
{{- end }}
{{- $name := include "shoal.name" . }}
{{- $selector := merge (dict "app.kubernetes.io/component" "copy") (include "shoal.selector" . | fromYaml) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-copy
  labels: {{- include "shoal.labels" . | nindent 4 }}
spec:
  # A destination has one writer.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $selector .Values.podLabels | toYaml | nindent 8 }}
    spec:
      {{- include "shoal.pod" . | nindent 6 }}
      containers:
        - name: copy
          {{- include "shoal.container" . | nindent 10 }}
          args:
            - copy
            - {{ quote $copy.source }}
            - {{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:6379
            - --follow
            - --spool=/tmp
            {{- if .Values.tls.existingSecret }}
            {{- list "--destination-tls" "--destination-cacert" "/tls/ca.crt" "--destination-cert" "/tls/tls.crt" "--destination-key" "/tls/tls.key" | toYaml | nindent 12 }}
            {{- end }}
            {{- range $copy.options }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: SHOAL_DESTINATION_AUTH
              valueFrom: {secretKeyRef: {name: {{ include "shoal.secret" . }}, key: password}}
            {{- with $copy.existingSecret }}
            - name: SHOAL_SOURCE_AUTH
              valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password}}
            {{- end }}
          resources: {{- toYaml $copy.resources | nindent 12 }}
          volumeMounts:
            - {name: spool, mountPath: /tmp}
            {{- if $copy.existingFilesSecret }}
            - {name: source, mountPath: /source, readOnly: true}
            {{- end }}
            {{- if $copy.existingClaim }}
            - {name: saved, mountPath: /saved}
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
      volumes:
        {{- include "shoal.spool" $copy | nindent 8 }}
        {{- with $copy.existingFilesSecret }}
        - name: source
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with $copy.existingClaim }}
        - name: saved
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
{{- end }}
