{{- $maintenance := .Values.maintenance | default dict }}
{{- $canConnect := or (include "thalweg.canConnect" .) $maintenance.clientProperties }}
{{- $waitSeconds := ternary (int $maintenance.waitSeconds) 0 (gt (int .Values.replicas) 1) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "thalweg.name" . }}
  labels: {{- include "thalweg.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "thalweg.name" . }}-nodes
  # No node is ready before a majority runs.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "thalweg.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "thalweg.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include "thalweg.settings" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # A service named kafka would set KAFKA_PORT, which is read as a setting.
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      terminationGracePeriodSeconds: {{ add 60 $waitSeconds }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext: {{ include "thalweg.podSecurityContext" .Values }}
      {{- if .Values.requireSeparateHosts }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "thalweg.labels" . | nindent 18 }}
      {{- end }}
      {{- if .Values.racks.enabled }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.racks.label }}
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "thalweg.labels" . | nindent 14 }}
      {{- end }}
      containers:
        - name: thalweg
          image: {{ include "thalweg.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/thalweg, start, --properties, /etc/thalweg/config/server.properties]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: KAFKA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            {{- $outside := "" }}
            {{- if (.Values.external).type }}
            {{- $host := .Values.external.host | default "$(HOST_IP)" | replace "{id}" "$(KAFKA_NODE_ID)" }}
            {{- $outside = printf "OUTSIDE://%s:${dir:/etc/thalweg/config:outside-port-$(KAFKA_NODE_ID)}," $host }}
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            {{- end }}
            - name: KAFKA_ADVERTISED_LISTENERS
              value: CLIENT://$(POD_NAME).{{ include "thalweg.domain" . }}:9092,{{ $outside }}CONTROLLER://$(POD_NAME).{{ include "thalweg.domain" . }}:9093
            {{- if .Values.racks.enabled }}
            - name: KAFKA_BROKER_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ .Values.racks.label }}']"}}
            {{- end }}
            {{- if and $canConnect (or $maintenance.clientProperties (ne (include "thalweg.clientProtocol" .) "PLAINTEXT")) }}
            # These two are for the hook below, and for commands in `kubectl exec`.
            - name: THALWEG_BOOTSTRAP
              value: $(POD_NAME).{{ include "thalweg.domain" . }}:9092
            - name: THALWEG_CONFIG
              value: {{ $maintenance.clientProperties | default "/etc/thalweg/config/client.properties" | quote }}
            {{- end }}
            {{- with $secret := (.Values.auth).secret }}
            # The first pair creates the SCRAM user of a new cluster, and the second is the nodes' own login.
            {{- range list "INTER_BROKER" "CONTROLLER" }}
            - name: KAFKA_{{ . }}_USER
              valueFrom: {secretKeyRef: {name: {{ $secret | quote }}, key: username}}
            - name: KAFKA_{{ . }}_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ $secret | quote }}, key: password}}
            {{- end }}
            {{- end }}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          envFrom: {{ toJson (.Values.envFrom | default list) }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9644}
          {{- if $waitSeconds }}
          lifecycle:
            preStop:
              exec:
                # The node's id comes from KAFKA_NODE_ID.
                command:
                  - /thalweg
                  - -b={{ include "thalweg.bootstrap" . }}
                  - cluster
                  - maintenance
                  - --until-restart
                  - --wait
                  - --timeout={{ $waitSeconds }}s
          {{- end }}
          # The listener opens when the data directory is recovered.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            # If all disks are full, the service must still lead to a node that deletes topics.
            httpGet: {path: "/readyz?exclude=full-disk", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext: {{ include "thalweg.securityContext" .Values }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/thalweg}
            {{- include "thalweg.mounts" . | nindent 12 }}
            {{- range .Values.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
            {{- range $index, $name := .Values.secrets }}
            - {name: secret-{{ $index }}, mountPath: /etc/thalweg/secrets/{{ $name }}, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "thalweg.name" . }}}
        {{- range $volume, $secret := dict "tls" (.Values.tls).secret "auth" (.Values.auth).secret }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret: {secretName: {{ $secret | quote }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
        {{- range .Values.volumes }}
        - {{ toJson . }}
        {{- end }}
        - name: tmp
          emptyDir: {}
        {{- range $index, $name := .Values.secrets }}
        - name: secret-{{ $index }}
          secret: {secretName: {{ $name | quote }}, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
