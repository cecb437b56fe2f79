image:
  # Where you have pushed or loaded the image.
  repository: tidewater
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# At least 3. Before you lower it, remove the last nodes with `tidewater cluster remove`.
replicas: 3

# Accounts are created at the first start only.
auth:
  # A Secret with the keys root-password, cluster-secret (32 or more random characters) and, with `user`, password.
  # Without it, the chart generates them. Tools that only render the chart need an existing Secret.
  existingSecret: ""
  database: ""
  user: ""

# A ConfigMap with scripts for /docker-entrypoint-initdb.d.
initScriptsConfigMap: ""

# Options of mysqld or `tidewater serve`, such as --sql-mode=ANSI.
args: []
env: []
volumes: []
volumeMounts: []

storage:
  size: 20Gi
  # The default is the cluster's default class.
  className: ""

# A node sizes its caches from the memory limit.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

service:
  type: ClusterIP
  annotations: {}

clusterDomain: cluster.local
# How long a stopping pod keeps serving, so that Services and connection pools can leave it.
drainSeconds: 10
podAnnotations: {}
# For a platform that assigns users, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
nodeSelector: {}
tolerations: []
# The default prefers different machines and zones, but does not require them.
affinity: {}
