{{/* A StatefulSet appends 11 characters to its name in a label of at most 63. */}}
{{- define "tidewater.name" -}}
{{- $name := ternary .Release.Name (printf "%s-tidewater" .Release.Name) (contains "tidewater" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "tidewater.selector" -}}
app.kubernetes.io/name: tidewater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "tidewater.labels" -}}
{{ include "tidewater.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "tidewater.secret" -}}
{{ .Values.auth.existingSecret | default (include "tidewater.name" .) }}
{{- end }}

{{/* Nodes know each other by name, because a pod gets another IP address when it is replaced. */}}
{{- define "tidewater.domain" -}}
{{ include "tidewater.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "tidewater.peers" -}}
{{- range $index := until (int .Values.replicas) -}}
{{ if $index }},{{ end }}{{ include "tidewater.name" $ }}-{{ $index }}.{{ include "tidewater.domain" $ }}
{{- end -}}
{{- end }}
