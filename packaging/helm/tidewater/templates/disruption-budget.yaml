apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "tidewater.name" . }}
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  # Data has three copies, however many nodes there are.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "tidewater.selector" . | nindent 6 }}
