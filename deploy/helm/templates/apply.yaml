{{- $file := pick (.Values.apply | default dict) "topics" "users" "acls" "quotas" }}
{{- if $file }}
{{- $properties := (.Values.maintenance).clientProperties }}
{{- if not (or $properties (include "thalweg.canConnect" .)) }}
{{- fail "apply needs credentials: set tls.secret and auth.secret, or maintenance.clientProperties" }}
{{- end }}
{{- range $file.users }}
{{- if and .password (not (hasPrefix "${" .password)) }}
{{- fail (printf "the password of %s must be a reference, such as ${dir:/etc/thalweg/secrets/NAME:KEY}" .name) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "thalweg.name" . }}-apply
  labels: {{- include "thalweg.applyLabels" . | nindent 4 }}
data:
  cluster.json: |
    {{- toPrettyJson $file | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "thalweg.name" . }}-apply
  labels: {{- include "thalweg.applyLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
spec:
  # Its log has the plan, or the error.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "thalweg.applyLabels" . | nindent 8 }}
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext: {{ include "thalweg.podSecurityContext" .Values }}
      containers:
        - name: apply
          image: {{ printf "%s:%s" .Values.image.repository (toString .Values.image.tag) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - /thalweg
            - -b={{ include "thalweg.bootstrap" . }}
            - {{ printf "--command-config=%s" ($properties | default "/etc/thalweg/config/client.properties") | quote }}
            - apply
            - /etc/thalweg/apply/cluster.json
            {{- with .Values.apply.prune }}
            - --prune={{ join "," . }}
            {{- end }}
          securityContext: {{ include "thalweg.securityContext" .Values }}
          volumeMounts:
            - {name: apply, mountPath: /etc/thalweg/apply, readOnly: true}
            {{- include "thalweg.mounts" . | nindent 12 }}
            {{- range $index, $name := concat (.Values.secrets | default list) (.Values.apply.secrets | default list) | uniq }}
            - {name: secret-{{ $index }}, mountPath: /etc/thalweg/secrets/{{ $name }}, readOnly: true}
            {{- end }}
      volumes:
        - name: apply
          configMap: {name: {{ include "thalweg.name" . }}-apply}
        {{- include "thalweg.clientVolumes" . | nindent 8 }}
        {{- range $index, $name := concat (.Values.secrets | default list) (.Values.apply.secrets | default list) | uniq }}
        - name: secret-{{ $index }}
          secret: {secretName: {{ $name | quote }}, defaultMode: 0440}
        {{- end }}
{{- end }}
