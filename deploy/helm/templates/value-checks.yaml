{{- /* Refuses values that would have no effect, or leave the cluster unsafe or unable to start. */}}
{{- $config := .Values.config | default dict }}
{{- $hasPeers := gt (int .Values.replicas) 1 }}

{{- range $key, $_ := $config }}
{{- if eq $key "advertised.listeners" }}
{{- fail "the chart sets advertised.listeners for each pod. Remove it from config, and set external.type for outside clients" }}
{{- else if or (has $key (list "node.id" "broker.id")) (and $.Values.racks.enabled (eq $key "broker.rack")) }}
{{- fail (printf "the chart sets %s for each pod. Remove it from config" $key) }}
{{- end }}
{{- end }}

{{- if and $hasPeers (.Values.maintenance).waitSeconds (not (or (include "thalweg.canConnect" .) .Values.maintenance.clientProperties)) }}
{{- fail "a pod needs credentials to wait for the other replicas before it stops. Set maintenance.clientProperties, or tls.secret and auth.secret" }}
{{- end }}

{{- $signsIn := or (ne (include "thalweg.controllerProtocol" .) "PLAINTEXT") (hasKey $config "sasl.mechanism.inter.broker.protocol") }}
{{- if and $hasPeers (contains "SASL" (include "thalweg.clientProtocol" .)) (not $signsIn) (not (hasKey $config "thalweg.controller.network.trusted")) }}
{{- fail "clients need a login, but any pod could join the cluster as a node. Set controllerProtocol, or, if your network enforces the chart's policy, `thalweg.controller.network.trusted: true` in config" }}
{{- end }}
