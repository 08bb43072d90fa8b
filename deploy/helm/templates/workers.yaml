{{- /* An upgrade with --reuse-values from a chart without workers has no such values. */}}
{{- $workers := .Values.workers | default dict }}
{{- if $workers.replicas }}
{{- if not (or (include "thalweg.canConnect" .) $workers.clientSecret) }}
{{- fail "workers.clientSecret is required if clientProtocol has TLS without tls.secret, or SASL without auth.secret" }}
{{- end }}
{{- $usesChartProperties := and (not $workers.clientSecret) (or (.Values.tls).secret (.Values.auth).secret) }}
{{- /* A table gets the worker's credentials if it names the service in any of these ways. */}}
{{- $service := printf "%s.%s" (include "thalweg.name" .) .Release.Namespace }}
{{- $bootstrap := printf "%s,%s.svc:9092,%s:9092,%s:9092" (include "thalweg.bootstrap" .) $service $service (include "thalweg.name" .) }}
{{- $user := include "thalweg.workerUser" . }}
{{- $annotations := $workers.podAnnotations | default dict }}
{{- if $user }}
{{- $password := get ((lookup "v1" "Secret" .Release.Namespace (print $user "-login")).data | default dict) "password" | b64dec | default (randAlphaNum 32) }}
{{- $annotations = merge (dict "checksum/login" (sha256sum $password)) $annotations }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $user }}-login
  labels: {{- include "thalweg.workerLabels" . | nindent 4 }}
data:
  username: {{ b64enc $user }}
  password: {{ b64enc $password }}
  access.yaml: {{ include "thalweg.workerAccess" . | b64enc }}
---
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "thalweg.name" . }}-flow
  labels: {{- include "thalweg.workerLabels" . | nindent 4 }}
spec:
  replicas: {{ $workers.replicas }}
  selector:
    matchLabels: {{- include "thalweg.workerLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "thalweg.workerLabels" . | nindent 8 }}
        {{- with $workers.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations: {{ toJson $annotations }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with $workers.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      # Jobs commit once more before a worker exits.
      terminationGracePeriodSeconds: 60
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson $workers.nodeSelector }}
      tolerations: {{ toJson $workers.tolerations }}
      securityContext: {{ include "thalweg.podSecurityContext" $workers }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "thalweg.workerLabels" . | nindent 14 }}
      {{- if $user }}
      # Only this container has the super user's password.
      initContainers:
        - name: create-user
          image: {{ include "thalweg.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - /thalweg
            - -b={{ include "thalweg.bootstrap" . }}
            - --command-config=/etc/thalweg/config/client.properties
            - apply
            - /etc/thalweg/worker/access.yaml
            - --yes
          resources: {{ toJson $workers.resources }}
          securityContext: {{ include "thalweg.securityContext" $workers }}
          volumeMounts:
            {{- include "thalweg.mounts" . | nindent 12 }}
            - {name: worker, mountPath: /etc/thalweg/worker, readOnly: true}
      {{- end }}
      containers:
        - name: worker
          image: {{ include "thalweg.image" (list . $workers.image) }}
          imagePullPolicy: {{ $workers.image.pullPolicy }}
          {{- $env := dict "THALWEG_BOOTSTRAP" $bootstrap }}
          {{- if or $workers.clientSecret $usesChartProperties }}
          {{- $_ := set $env "THALWEG_CONFIG" (printf "/etc/thalweg/%s/client.properties" (ternary "config" "client" (empty $workers.clientSecret))) }}
          {{- end }}
          env:
            {{- range $workers.env }}
            {{- $_ := unset $env .name }}
            - {{ toJson . }}
            {{- end }}
            {{- range $name, $value := $env }}
            - {name: {{ $name }}, value: {{ $value | quote }}}
            {{- end }}
          envFrom: {{ toJson ($workers.envFrom | default list) }}
          args:
            - worker
            - --bootstrap={{ $bootstrap }}
            - --state-dir=/var/lib/thalweg-flow/state
            - --metrics=0.0.0.0:9645
            {{- if $workers.clientSecret }}
            - --command-config=/etc/thalweg/client/client.properties
            {{- end }}
            {{- if $workers.querySecret }}
            - --postgres=0.0.0.0:9650
            - --arrow=0.0.0.0:9670
            - --query-cert=/etc/thalweg/query/tls.crt
            - --query-key=/etc/thalweg/query/tls.key
            {{- if not (join " " $workers.args | contains "--query-sasl") }}
            - --query-users=/etc/thalweg/query/users
            {{- end }}
            {{- end }}
            {{- range $workers.args }}
            - {{ . | quote }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 9645}
            {{- if $workers.querySecret }}
            - {name: postgres, containerPort: 9650}
            - {name: arrow, containerPort: 9670}
            {{- end }}
          # A worker serves its metrics before it has reached the brokers.
          startupProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson $workers.resources }}
          securityContext: {{ include "thalweg.securityContext" $workers }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/thalweg-flow}
            {{- if $workers.clientSecret }}
            - {name: client, mountPath: /etc/thalweg/client, readOnly: true}
            {{- end }}
            {{- if $workers.querySecret }}
            - {name: query, mountPath: /etc/thalweg/query, readOnly: true}
            {{- end }}
            {{- if $usesChartProperties }}
            {{- include "thalweg.mounts" . | replace "name: auth" "name: worker" | nindent 12 }}
            {{- end }}
            {{- range $workers.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range $workers.volumes }}
        - {{ toJson . }}
        {{- end }}
        {{- if $usesChartProperties }}
        {{- include "thalweg.clientVolumes" . | nindent 8 }}
        {{- end }}
        {{- with $user }}
        - name: worker
          secret: {secretName: {{ . }}-login, defaultMode: 0440}
        {{- end }}
        - name: state
          emptyDir: {sizeLimit: {{ $workers.stateSizeLimit | quote }}}
        {{- with $workers.clientSecret }}
        - name: client
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- with $workers.querySecret }}
        - name: query
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
{{- if $workers.querySecret }}
---
# Every worker answers for all topics and jobs.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "thalweg.name" . }}-flow
  labels: {{- include "thalweg.workerLabels" . | nindent 4 }}
spec:
  selector: {{- include "thalweg.workerLabels" . | nindent 4 }}
  ports:
    - {name: postgres, port: 9650}
    - {name: arrow, port: 9670}
{{- end }}
{{- end }}
