# Only the cluster's own pods reach the controller listener. networkPolicy.clients limits the other ports.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "thalweg.name" . }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "thalweg.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 1, endPort: 9092}
        - {port: 9094, endPort: 65535}
      {{- with (.Values.networkPolicy | default dict).clients }}
      from:
        - podSelector:
            matchLabels: {{- include "thalweg.labels" $ | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "thalweg.workerLabels" $ | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "thalweg.applyLabels" $ | nindent 14 }}
        {{- range . }}
        - {{ toJson . }}
        {{- end }}
      {{- end }}
    - ports:
        - {port: 9093}
      from:
        - podSelector:
            matchLabels: {{- include "thalweg.labels" . | nindent 14 }}
