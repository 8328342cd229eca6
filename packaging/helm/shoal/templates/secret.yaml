{{- if not .Values.auth.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "shoal.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "shoal.name" . }}
  labels: {{- include "shoal.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release too.
    helm.sh/resource-policy: keep
data:
  {{- range list "password" "cluster-secret" }}
  {{ . }}: {{ get $old . | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
