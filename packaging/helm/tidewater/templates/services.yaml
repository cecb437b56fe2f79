apiVersion: v1
kind: Service
metadata:
  name: {{ include "tidewater.name" . }}
  labels: {{- include "tidewater.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "tidewater.selector" . | nindent 4 }}
  ports:
    - {name: mysql, port: 3306, targetPort: mysql}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tidewater.name" . }}-nodes
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # No node becomes ready until a majority have found each other.
  publishNotReadyAddresses: true
  selector: {{- include "tidewater.selector" . | nindent 4 }}
  ports:
    - {name: status, port: 10080}
    - {name: pd, port: 2379}
    - {name: peer, port: 2380}
    - {name: store, port: 20160}
    - {name: store-status, port: 20180}
