# Only the cluster's own pods reach the controller listener.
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
    - ports:
        - {port: 9093}
      from:
        - podSelector:
            matchLabels: {{- include "thalweg.labels" . | nindent 14 }}
