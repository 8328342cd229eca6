{{/* The template of the pods of the nodes. Each change of it restarts them. */}}
{{- define "shoal.node" -}}
metadata:
  labels:
    {{- merge (include "shoal.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 4 }}
  annotations:
    checksum/config: {{ include "shoal.config" . | sha256sum | quote }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "shoal.pod" . | nindent 2 }}
  terminationGracePeriodSeconds: {{ int64 .Values.terminationGracePeriodSeconds }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- with .Values.affinity }}
  affinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  topologySpreadConstraints:
    {{- $spread := .Values.spread }}
    {{- range $key, $rule := dict "topology.kubernetes.io/zone" $spread.zones "kubernetes.io/hostname" $spread.machines }}
    - topologyKey: {{ $key }}
      maxSkew: 1
      whenUnsatisfiable: {{ $rule }}
      labelSelector:
        matchLabels: {{- include "shoal.selector" $ | nindent 10 }}
    {{- end }}
  containers:
    - name: shoal
      {{- include "shoal.container" . | nindent 6 }}
      args:
        - server
        - /config/shoal.conf
        - --cluster-shards
        - $(SHARDS)
        - --cluster-replicas
        - $(REPLICAS)
        - --cluster-announce-ip
        - $(POD_IP)
        - --cluster-announce-hostname
        - $(POD_NAME).{{ include "shoal.domain" . }}
        - --availability-zone
        - $(ZONE)
        - --requirepass
        - $(REDISCLI_AUTH)
      env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        # Kubernetes 1.35 copies this label from the machine. Without it, the machine's name is the zone.
        - name: ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        - name: SHOAL_DEFAULT_ZONE
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: SHARDS
          valueFrom: {configMapKeyRef: {name: {{ include "shoal.name" . }}, key: shards}}
        - name: REPLICAS
          valueFrom: {configMapKeyRef: {name: {{ include "shoal.name" . }}, key: replicas}}
        - name: SHOAL_CLUSTER_SECRET
          valueFrom: {secretKeyRef: {name: {{ include "shoal.secret" . }}, key: cluster-secret}}
        # `kubectl exec POD -- shoal cli` uses this name too.
        - name: REDISCLI_AUTH
          valueFrom: {secretKeyRef: {name: {{ include "shoal.secret" . }}, key: password}}
      ports:
        - {name: client, containerPort: 6379}
        - {name: bus, containerPort: 16379}
        - {name: metrics, containerPort: 9121}
        {{- if .Values.forwarding.enabled }}
        - {name: forwarding, containerPort: 7379}
        {{- end }}
      {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
      # The Services need a moment until they send no new clients here.
      lifecycle:
        preStop:
          sleep: {seconds: 5}
      {{- end }}
      readinessProbe:
        httpGet: {path: /ready, port: metrics}
        # The next pod may hand over to this one, so clients must get its new address first. `minReadySeconds` cannot
        # ensure that: a drain ignores it, and so do older releases of Kubernetes with the policy `Parallel`.
        initialDelaySeconds: {{ dig "dnsCacheSeconds" 30 .Values.AsMap | int }}
        periodSeconds: 2
        timeoutSeconds: 3
        failureThreshold: 2
      # The cluster replaces a hanging primary long before this probe restarts it.
      livenessProbe:
        httpGet: {path: /live, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 12
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: config, mountPath: /config, readOnly: true}
        {{- if .Values.tls.existingSecret }}
        - {name: tls, mountPath: /tls, readOnly: true}
        {{- end }}
        {{- if .Values.diskTier.size }}
        - {name: tier, mountPath: /tier}
        {{- end }}
  volumes:
    {{- if .Values.diskTier.size }}
    - name: tier
      {{- if .Values.diskTier.volumeSize }}
      ephemeral:
        volumeClaimTemplate:
          spec:
            accessModes: [ReadWriteOnce]
            {{- with .Values.diskTier.storageClass }}
            storageClassName: {{ quote . }}
            {{- end }}
            resources:
              requests: {storage: {{ quote .Values.diskTier.volumeSize }}}
      {{- else if .Values.diskTier.storageClass }}
      {{- fail "diskTier.storageClass needs diskTier.volumeSize" }}
      {{- else }}
      emptyDir: {}
      {{- end }}
    {{- end }}
    - name: config
      configMap: {name: {{ include "shoal.name" . }}}
    {{- with .Values.tls.existingSecret }}
    - name: tls
      secret: {secretName: {{ quote . }}}
    {{- end }}
{{- end }}
