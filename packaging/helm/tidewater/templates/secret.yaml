{{- if not .Values.auth.existingSecret }}
{{- $name := include "tidewater.name" . }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "tidewater.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and these are their passwords.
    helm.sh/resource-policy: keep
data:
  {{- range $key := list "root-password" "password" "cluster-secret" }}
  {{ $key }}: {{ get $stored $key | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
