{{- /* Refuses upgrades that would take a running cluster down. `helm template` sees no cluster, and skips this. */}}
{{- $name := include "thalweg.name" . }}
{{- $kubectl := print "kubectl --namespace " .Release.Namespace }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}

{{- /* The pod of a removed node is never ready again. */}}
{{- range $id := untilStep (int $.Values.replicas) (int .spec.replicas) 1 }}
{{- range ((lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $id)).status).conditions }}
{{- if and (eq .type "Ready") (eq .status "True") }}
{{- $cluster := printf "%s exec %s-0 -- /thalweg cluster" $kubectl $name }}
{{- fail (printf "node %d is still in the cluster. Run `%s drain %d --yes` and `%s remove %d --yes`, and repeat the upgrade when its pod is no longer ready" $id $cluster $id $cluster $id) }}
{{- end }}
{{- end }}
{{- end }}

{{- $running := include "thalweg.runningSettings" $ }}
{{- $settings := include "thalweg.settings" $ }}
{{- $together := printf "so all must restart together. Run `%s delete statefulset %s --cascade=foreground`, which keeps the volumes, and repeat the upgrade" $kubectl $name }}
{{- if and $running (gt (int .spec.replicas) 1) }}
{{- $before := regexFind "CONTROLLER:[A-Z_]+" $running }}
{{- $after := regexFind "CONTROLLER:[A-Z_]+" $settings }}
{{- if ne $before $after }}
{{- fail (printf "nodes with %s cannot talk to nodes with %s, %s" $before $after $together) }}
{{- end }}
{{- $before = regexFind "sasl.mechanism.controller.protocol=.*" $running }}
{{- $after = regexFind "sasl.mechanism.controller.protocol=.*" $settings }}
{{- if and ($.Values.auth).secret (ne $before $after) }}
{{- fail (printf "nodes with %s cannot talk to nodes with %s, %s. To put that off, add the former setting to config" $before $after $together) }}
{{- end }}
{{- end }}

{{- /*
Pods restart from the highest id down, and Kubernetes does not look at the lower ones. With pod 0 down,
it would stop pod 2 too. Pods that are down above all ready ones are replaced first, which lets an
upgrade repair one that has failed.
*/}}
{{- $down := "" }}
{{- range $id := until (int (min .spec.replicas $.Values.replicas)) }}
{{- $pod := printf "%s-%d" $name $id }}
{{- $isReady := false }}
{{- range ((lookup "v1" "Pod" $.Release.Namespace $pod).status).conditions }}
{{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) }}
{{- end }}
{{- if not $isReady }}
{{- $down = $pod }}
{{- else if and $down ($.Values.maintenance).waitSeconds }}
{{- fail (printf "pod %s is not ready, and an upgrade would stop %s too. Repeat it when all pods are ready, or accept the outage with --set maintenance.waitSeconds=0" $down $pod) }}
{{- end }}
{{- end }}
{{- end }}
