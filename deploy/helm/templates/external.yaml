{{- with (.Values.external).type }}
{{- $external := $.Values.external }}
{{- if and (eq . "LoadBalancer") (not (contains "{id}" ($external.host | default ""))) }}
{{- fail "load balancers need a name for each node: set external.host, as in kafka-{id}.example.com" }}
{{- end }}
{{- range $id := until (int $.Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "thalweg.name" $ }}-{{ $id }}-outside
  labels: {{- include "thalweg.labels" $ | nindent 4 }}
  annotations: {{ $external.annotations | default dict | toJson | replace "{id}" (toString $id) }}
spec:
  type: {{ $external.type }}
  # A node can lead some partitions while others catch up.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "thalweg.name" $ }}-{{ $id }}
  ports:
    - name: kafka
      port: 9094
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add ($external.firstNodePort | default 30100) $id }}
      {{- end }}
{{- end }}
{{- end }}
