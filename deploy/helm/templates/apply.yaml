{{- $file := pick (.Values.apply | default dict) "scope" "topics" "users" "acls" "quotas" }}
{{- if $file }}
{{- $properties := (.Values.maintenance).clientProperties }}
{{- if not (or $properties (include "thalweg.canConnect" .)) }}
{{- fail "apply needs credentials: set tls.secret and auth.secret, or maintenance.clientProperties" }}
{{- end }}
{{- range without (.Values.apply.prune | default list) "configs" }}
{{- if not (hasKey ($file.scope | default dict) .) }}
{{- fail (printf "apply.prune has %s, so apply.scope.%s must list the names that these values own, such as [shop-*]" . .) }}
{{- end }}
{{- end }}
{{- range $file.users }}
{{- if and .password (not (hasPrefix "${" .password)) }}
{{- fail (printf "the password of %s must be a reference, such as ${dir:/etc/thalweg/secrets/NAME:KEY}" .name) }}
{{- end }}
{{- end }}
{{- /* Pruning must not remove the workers' user. */}}
{{- $workerUser := include "thalweg.workerUser" . }}
{{- if $workerUser }}
{{- range $kind, $entries := include "thalweg.workerAccess" . | fromYaml }}
{{- $_ := set $file $kind (concat (get $file $kind | default list) $entries) }}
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
          image: {{ include "thalweg.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - /thalweg
            - -b={{ include "thalweg.bootstrap" . }}
            - {{ printf "--command-config=%s" ($properties | default "/etc/thalweg/config/client.properties") | quote }}
            - apply
            - /etc/thalweg/apply/cluster.json
            {{- with .Values.apply.prune }}
            - --prune={{ join "," . }}
            - --yes
            {{- end }}
          securityContext: {{ include "thalweg.securityContext" .Values }}
          volumeMounts:
            - {name: apply, mountPath: /etc/thalweg/apply, readOnly: true}
            {{- include "thalweg.mounts" . | nindent 12 }}
            {{- if $workerUser }}
            - {name: worker, mountPath: /etc/thalweg/worker, readOnly: true}
            {{- end }}
            {{- range $index, $name := concat (.Values.secrets | default list) (.Values.apply.secrets | default list) | uniq }}
            - {name: secret-{{ $index }}, mountPath: /etc/thalweg/secrets/{{ $name }}, readOnly: true}
            {{- end }}
      volumes:
        - name: apply
          configMap: {name: {{ include "thalweg.name" . }}-apply}
        {{- include "thalweg.clientVolumes" . | nindent 8 }}
        {{- with $workerUser }}
        - name: worker
          secret: {secretName: {{ . }}-login, defaultMode: 0440}
        {{- end }}
        {{- range $index, $name := concat (.Values.secrets | default list) (.Values.apply.secrets | default list) | uniq }}
        - name: secret-{{ $index }}
          secret: {secretName: {{ $name | quote }}, defaultMode: 0440}
        {{- end }}
{{- end }}
