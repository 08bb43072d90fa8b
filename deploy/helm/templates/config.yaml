{{- $nodes := list }}
{{- range until (int .Values.replicas) }}
{{- $nodes = append $nodes (printf "%s-%d.%s:9093" (include "thalweg.name" $) . (include "thalweg.domain" $)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "thalweg.name" . }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
data:
  server.properties: |
    {{- if not (hasKey (.Values.config | default dict) "controller.quorum.bootstrap.servers") }}
    controller.quorum.bootstrap.servers={{ join "," $nodes }}
    {{- end }}
    {{- include "thalweg.settings" . | trim | nindent 4 }}
  client.properties: |
    {{- include "thalweg.clientProperties" . | nindent 4 }}
  {{- if (.Values.external).type }}
  {{- /* Each node reads the port that it advertises from here, because a pod's variables cannot add. */}}
  {{- range until (int .Values.replicas) }}
  outside-port-{{ . }}: {{ ternary (add ($.Values.external.firstNodePort | default 30100) .) 9094 (eq $.Values.external.type "NodePort") | quote }}
  {{- end }}
  {{- end }}
