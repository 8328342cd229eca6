{{/* Replaces the questions to Kubernetes. A definition in the parent wins over that of a dependency. */}}
{{- define "shoal.installed" -}}
{{- $installed := (first .).Values.global.installed }}
{{- if not $installed.pods }}
{}
{{- else }}
{
  "spec": {
    "replicas": {{ $installed.pods }},
    "volumeClaimTemplates": [{"spec": {"resources": {"requests": {"storage": {{ quote $installed.size }}}}}}]
  }
}
{{- end }}
{{- end }}
