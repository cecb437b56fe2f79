apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "tidewater.name" . }}
  labels: {{- include "tidewater.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "tidewater.name" . }}-nodes
  # No node becomes ready without the others.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "tidewater.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tidewater.labels" . | nindent 8 }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      # Services named mysql or tidewater would otherwise define variables that the programs read.
      enableServiceLinks: false
      # The hook, the drain, and the transfer of leaders.
      terminationGracePeriodSeconds: {{ add 60 .Values.drainSeconds 70 }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{- include "tidewater.selector" $ | nindent 20 }}
            {{- end }}
        {{- end }}
      containers:
        - name: tidewater
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - --host=$(POD_NAME).{{ include "tidewater.domain" . }}
            - --peers={{ include "tidewater.peers" . }}
            - --drain-wait={{ .Values.drainSeconds }}s
            {{- range .Values.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: TIDEWATER_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: {{ include "tidewater.secret" . | quote }}, key: cluster-secret}}
            - name: MYSQL_ROOT_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "tidewater.secret" . | quote }}, key: root-password}}
            {{- with .Values.auth.database }}
            - {name: MYSQL_DATABASE, value: {{ replace "$" "$$" . | quote }}}
            {{- end }}
            {{- with .Values.auth.user }}
            - {name: MYSQL_USER, value: {{ replace "$" "$$" . | quote }}}
            - name: MYSQL_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "tidewater.secret" $ | quote }}, key: password}}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: mysql, containerPort: 3306}
            - {name: status, containerPort: 10080}
          # The status port opens once a majority is up. A restart does not shorten that wait, so it may last a day.
          startupProbe:
            httpGet: {path: /live, port: status}
            periodSeconds: 2
            failureThreshold: 43200
          # /health also fails for a full disk or a lost majority, which a restart does not cure.
          livenessProbe:
            httpGet: {path: /live, port: status}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health, port: status}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            # A node that was restarted just before may be ready, but still catching up.
            preStop:
              exec:
                command: [tidewater, cluster, can-stop, --data=/var/lib/mysql/tidewater, --wait=60s]
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/mysql}
            - {name: files, mountPath: /var/lib/mysql-files}
            - {name: socket, mountPath: /run/mysqld}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.initScriptsConfigMap }}
            - {name: init-scripts, mountPath: /docker-entrypoint-initdb.d, readOnly: true}
            {{- end }}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: files, emptyDir: {}}
        - {name: socket, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        {{- with .Values.initScriptsConfigMap }}
        - {name: init-scripts, configMap: {name: {{ quote . }}}}
        {{- end }}
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
