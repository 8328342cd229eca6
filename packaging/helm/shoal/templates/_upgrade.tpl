{{/* An object of the namespace as JSON, or {}. The arguments are the context, the API version, the kind and the name. */}}
{{- define "shoal.installed" -}}
{{ lookup (index . 1) (index . 2) (first .).Release.Namespace (last .) | default dict | toJson }}
{{- end }}

{{/* The bytes of a quantity. Kubernetes changes its form, for example from 1.5Gi to 1536Mi. */}}
{{- define "shoal.bytes" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 }}
{{- $units = merge $units (dict "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50) }}
{{- mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[a-zA-Z]*$" .)) | ceil | int64 }}
{{- end }}

{{/* Kubernetes would refuse this change too, but only after the hooks and other objects have changed, and without advice. */}}
{{- define "shoal.refuseOtherVolumes" -}}
{{- $name := include "shoal.name" . }}
{{- $installed := include "shoal.installed" (list . "apps/v1" "StatefulSet" $name) | fromJson }}
{{- range dig "spec" "volumeClaimTemplates" list $installed }}
{{- $size := .spec.resources.requests.storage }}
{{- $class := .spec.storageClassName | default "" }}
{{- $wanted := $.Values.persistence }}
{{- if or (ne (include "shoal.bytes" $size) (include "shoal.bytes" $wanted.size)) (ne $class ($wanted.storageClass | default "")) }}
{{- fail (print
  "Kubernetes cannot change `persistence` of a StatefulSet. This one has the size " $size " and the class '" $class "'. "
  "To grow the volumes, raise the size in each claim, and run `kubectl --namespace " $.Release.Namespace " delete statefulset " $name
  " --cascade=orphan`. Then repeat this upgrade, with no other change.") }}
{{- end }}
{{- end }}
{{- end }}

{{/*
A rollout restarts the pods from the highest number down. With the policy `Parallel`, it ignores lower pods that are down, and the
disruption budget. A pod that is down above all ready ones is replaced first, so an upgrade can still repair a rollout that has stopped.
*/}}
{{- define "shoal.refuseSecondPodDown" -}}
{{- $name := include "shoal.name" . }}
{{- $installed := include "shoal.installed" (list . "apps/v1" "StatefulSet" $name) | fromJson }}
{{- $pods := dig "spec" "replicas" 0 $installed | int }}
{{- $restarts := ne (dig "metadata" "annotations" "checksum/pods" "" $installed) (include "shoal.node" . | sha256sum) }}
{{- $isForced := eq (int .Values.forceRevision) .Release.Revision }}
{{- if and $restarts (not $isForced) (lt (dig "status" "readyReplicas" 0 $installed | int) $pods) }}
{{- $down := list }}
{{- range until $pods }}
{{- $pod := printf "%s-%d" $name . }}
{{- $isReady := false }}
{{- range include "shoal.installed" (list $ "v1" "Pod" $pod) | fromJson | dig "status" "conditions" list }}
{{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) }}
{{- end }}
{{- if not $isReady }}
{{- $down = append $down $pod }}
{{- else if $down }}
{{- fail (print
  "This upgrade restarts all pods, but these are not ready: " (join ", " $down) ". Their shards could lose the majority. "
  "Wait for them. To upgrade anyway, set forceRevision=" $.Release.Revision ".") }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
