{{- /* An upgrade with --reuse-values from an earlier chart lacks the newer values, hence the parentheses. */ -}}

{{- /* Takes the root and a protocol, and adds what tls.secret and auth.secret bring. */ -}}
{{- define "thalweg.protocol" -}}
{{- $values := (first .).Values }}
{{- if or ($values.auth).secret (contains "SASL" (last .)) }}SASL_{{ end }}
{{- if or ($values.tls).secret (hasSuffix "SSL" (last .)) }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{- define "thalweg.clientProtocol" -}}
{{ include "thalweg.protocol" (list . .Values.clientProtocol) }}
{{- end }}

{{- define "thalweg.controllerProtocol" -}}
{{ include "thalweg.protocol" (list . .Values.controllerProtocol) }}
{{- end }}

{{- /* This is not empty if the chart's own client.properties are enough to connect. */ -}}
{{- define "thalweg.canConnect" -}}
{{- if eq (include "thalweg.clientProtocol" .) (include "thalweg.protocol" (list . "")) }}true{{ end }}
{{- end }}

{{- /* The file of tls.secret that has the trusted certificates. */ -}}
{{- define "thalweg.caFile" -}}
{{- $data := (lookup "v1" "Secret" .Release.Namespace .Values.tls.secret).data }}
{{- if and $data (not (get $data "ca.crt")) }}tls.crt{{ else }}ca.crt{{ end }}
{{- end }}

{{- define "thalweg.clientProperties" -}}
security.protocol={{ include "thalweg.clientProtocol" . }}
{{- if (.Values.tls).secret }}
ssl.ca.location=/etc/thalweg/tls/{{ include "thalweg.caFile" . }}
{{- end }}
{{- if (.Values.auth).secret }}
config.providers=dir
sasl.mechanism=SCRAM-SHA-512
sasl.username=${dir:/etc/thalweg/auth:username}
sasl.password=${dir:/etc/thalweg/auth:password}
{{- end }}
{{- end }}

{{- /* The user that the chart creates for the workers, if it does. */ -}}
{{- define "thalweg.workerUser" -}}
{{- if and (.Values.auth).secret (.Values.workers).replicas (not .Values.workers.clientSecret) }}{{ include "thalweg.name" . }}-flow{{ end }}
{{- end }}

{{- /* That user for `thalweg apply`. Jobs may use any topic, but cannot change users, ACLs or the cluster. */ -}}
{{- define "thalweg.workerAccess" -}}
{{- $user := include "thalweg.workerUser" . | quote -}}
users:
  - {name: {{ $user }}, password: "${dir:/etc/thalweg/worker:password}"}
acls:
  - {user: {{ $user }}, allow: [all], topic: "*"}
  - {user: {{ $user }}, deny: [all], topic: __thalweg_audit}
  - {user: {{ $user }}, allow: [all], group: "*"}
  - {user: {{ $user }}, allow: [all], transactional-id: "*"}
  - {user: {{ $user }}, allow: [describe], cluster: true}
{{- end }}

{{- define "thalweg.mounts" -}}
- {name: config, mountPath: /etc/thalweg/config, readOnly: true}
{{- if (.Values.tls).secret }}
- {name: tls, mountPath: /etc/thalweg/tls, readOnly: true}
{{- end }}
{{- if (.Values.auth).secret }}
- {name: auth, mountPath: /etc/thalweg/auth, readOnly: true}
{{- end }}
{{- end }}

{{- /* The volumes for those mounts in a client, which gets neither the nodes' key nor their settings. */ -}}
{{- define "thalweg.clientVolumes" -}}
- name: config
  configMap: {name: {{ include "thalweg.name" . }}, items: [{key: client.properties, path: client.properties}]}
{{- with (.Values.tls).secret }}
- name: tls
  secret: {secretName: {{ . | quote }}, items: [{key: {{ include "thalweg.caFile" $ }}, path: {{ include "thalweg.caFile" $ }}}]}
{{- end }}
{{- with (.Values.auth).secret }}
- name: auth
  secret: {secretName: {{ . | quote }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{- /* These two take the values of one program. A given context replaces the user and the groups. */ -}}
{{- define "thalweg.podSecurityContext" -}}
{{- $defaults := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- toJson (mergeOverwrite $defaults (.podSecurityContext | default (dict "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000))) }}
{{- end }}

{{- define "thalweg.securityContext" -}}
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- toJson (mergeOverwrite $defaults (.securityContext | default dict)) }}
{{- end }}
