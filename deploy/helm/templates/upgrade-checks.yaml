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

{{- $before := get ((lookup "v1" "ConfigMap" $.Release.Namespace $name).data | default dict) "server.properties" | regexFind "CONTROLLER:[A-Z_]+" }}
{{- $after := include "thalweg.settings" $ | regexFind "CONTROLLER:[A-Z_]+" }}
{{- if and $before (ne $before $after) (gt (int .spec.replicas) 1) }}
{{- fail (printf "nodes with %s cannot talk to nodes with %s, so all must restart together. Run `%s delete statefulset %s --cascade=foreground`, which keeps the volumes, and repeat the upgrade" $before $after $kubectl $name) }}
{{- end }}
{{- end }}
