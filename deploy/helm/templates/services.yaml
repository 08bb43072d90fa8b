# Clients bootstrap from this service.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "thalweg.name" . }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
spec:
  selector: {{- include "thalweg.labels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
---
# Gives each pod its name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "thalweg.name" . }}-nodes
  labels: {{- include "thalweg.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "thalweg.labels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: controller, port: 9093}
    - {name: metrics, port: 9644}
    {{- if contains "SSL" (include "thalweg.clientProtocol" .) }}
    - {name: https, port: 9643}
    {{- end }}
