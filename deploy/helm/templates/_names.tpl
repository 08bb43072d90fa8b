{{- /* A StatefulSet's name may have 52 characters. */ -}}
{{- define "thalweg.name" -}}
{{ .Release.Name | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "thalweg.domain" -}}
{{ include "thalweg.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "thalweg.labels" -}}
app.kubernetes.io/name: thalweg
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "thalweg.workerLabels" -}}
app.kubernetes.io/name: thalweg-flow
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "thalweg.applyLabels" -}}
app.kubernetes.io/name: thalweg-apply
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "thalweg.bootstrap" -}}
{{ include "thalweg.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:9092
{{- end }}

{{- /* Takes the root and the values of an image. */ -}}
{{- define "thalweg.image" -}}
{{ printf "%s:%s" (last .).repository (toString ((last .).tag | default (first .).Chart.AppVersion)) | quote }}
{{- end }}
