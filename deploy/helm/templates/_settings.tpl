{{- /* The settings whose change restarts the nodes. The list of pods is not among them. */ -}}
{{- define "thalweg.settings" -}}
{{- $count := int .Values.replicas }}
{{- $client := include "thalweg.clientProtocol" . }}
{{- $outside := not (empty (.Values.external).type) }}
{{- $settings := dict
  "process.roles" "broker,controller"
  "log.dirs" "/var/lib/thalweg/data"
  "listeners" (printf "CLIENT://:9092,%sCONTROLLER://:9093" (ternary "OUTSIDE://:9094," "" $outside))
  "listener.security.protocol.map"
    (printf "CLIENT:%s,%sCONTROLLER:%s" $client (ternary (printf "OUTSIDE:%s," $client) "" $outside) (include "thalweg.controllerProtocol" .))
  "controller.listener.names" "CONTROLLER"
  "min.insync.replicas" (ternary 2 1 (ge $count 3))
  "config.providers.dir.class" "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
  "thalweg.metrics.listener" "[::]:9644"
}}
{{- if (.Values.tls).secret }}
{{- $_ := set $settings "ssl.keystore.location" "/etc/thalweg/tls" }}
{{- $_ := set $settings "ssl.truststore.location" (print "/etc/thalweg/tls/" (include "thalweg.caFile" .)) }}
{{- end }}
{{- if (.Values.auth).secret }}
{{- $_ := set $settings "sasl.enabled.mechanisms" "SCRAM-SHA-512,SCRAM-SHA-256" }}
{{- /* A change of mechanism restarts all nodes together, which is needless if TLS hides the password. */}}
{{- $keepsPlain := and (.Values.tls).secret (include "thalweg.runningSettings" . | contains "sasl.mechanism.controller.protocol=PLAIN") }}
{{- $_ := set $settings "sasl.mechanism.controller.protocol" (ternary "PLAIN" "SCRAM-SHA-512" (not (empty $keepsPlain))) }}
{{- $_ := set $settings "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer" }}
{{- end }}
{{- if contains "SSL" $client }}
{{- $_ := set $settings "thalweg.http.listeners" "https://[::]:9643" }}
{{- end }}
{{- /* HTTPS has the certificate of the client listener, and the outside listener all its settings. */}}
{{- range $key, $value := .Values.config }}
{{- if and (contains "SSL" $client) (hasPrefix "listener.name.client.ssl." $key) }}
{{- $_ := set $settings (replace ".client.ssl." ".http.ssl." $key) $value }}
{{- end }}
{{- if and $outside (hasPrefix "listener.name.client." $key) }}
{{- $_ := set $settings (replace "name.client." "name.outside." $key) $value }}
{{- end }}
{{- end }}
{{- range $key, $value := .Values.config }}
{{- $_ := set $settings $key $value }}
{{- end }}
{{- /* The chart needs its own entries in these two lists. */}}
{{- $_ := set $settings "config.providers" (append (get $settings "config.providers" | nospace | splitList ",") "dir" | compact | uniq | join ",") }}
{{- if (.Values.auth).secret }}
{{- $_ := set $settings "super.users" (list (get $settings "super.users") "User:${dir:/etc/thalweg/auth:username}" | compact | join ";") }}
{{- end }}
{{- range $key, $value := $settings }}
{{- /* Helm would print a large number with an exponent. */}}
{{- $text := ternary (toString $value) (toJson $value) (kindIs "string" $value) }}
{{ $key }}={{ $text | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{- end }}

{{- /* The settings before an upgrade. `helm template` sees none. */ -}}
{{- define "thalweg.runningSettings" -}}
{{ get ((lookup "v1" "ConfigMap" .Release.Namespace (include "thalweg.name" .)).data | default dict) "server.properties" }}
{{- end }}
