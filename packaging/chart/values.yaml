# docs/recipes/kubernetes.md has examples.

# single: the application runs on the leader's pod only, and no other pod can write.
# all: the application runs on every pod, and every pod can write.
# To change the mode of a release, set app.enabled to false first, and delete the application's Service.
# Then run 'dqlitefs settings' with the new mode, upgrade, and delete all pods at once.
mode: single

# The number of pods. Three tolerate the loss of one, and five the loss of two.
replicas: 3

app:
  # false runs the nodes without the application and the archiver, for a restore or an import.
  enabled: true
  # Required: the application's image.
  image: ""
  imagePullPolicy: IfNotPresent
  # Required: the directory in which the application keeps its databases and files.
  path: ""
  # Required: the numeric user that runs the application. On a new volume, this user owns app.path.
  user: null
  # By default the same number as the user.
  group: null
  # Required with mode single: the image's ENTRYPOINT and CMD. Kubernetes does not reveal them to a supervisor.
  command: []
  args: []
  # true runs app.command as process 1, which inits such as s6-overlay need. docs/recipes/kubernetes.md has the privileges.
  init: false
  # The TCP port on which the application listens. Without it, the chart makes no Service.
  port: null
  # The time between SIGTERM and SIGKILL.
  graceSeconds: 30
  # For mode single only: restarts an application that hangs. Set either the path or the command.
  health:
    # A path such as /healthz, which answers an HTTP request to 127.0.0.1 and app.port with a status of 200.
    path: ""
    # A command in the application's image, as a list of words.
    command: []
    intervalSeconds: 5
    timeoutSeconds: 5
    # The application restarts after so many failed checks in a row.
    retries: 3
    # How long the application may take to pass its first check. By default 60, and longer while it writes its data.
    # startPeriodSeconds: 60
  # For mode single only: moves the application to another pod after so many failures. 0 means never.
  # By default 3 with a health check, and otherwise 0.
  failoverAfter: null
  # These have the same form as in a container.
  env: []
  envFrom: []
  resources: {}
  volumeMounts: []
  securityContext:
    allowPrivilegeEscalation: false
    capabilities:
      drop: [ALL]
  # For mode all only. With mode single, they would fail on every pod but one.
  startupProbe: {}
  readinessProbe: {}
  livenessProbe: {}

service:
  type: ClusterIP
  # By default app.port.
  port: null
  annotations: {}

dqlitefs:
  # scripts/image builds it. The default tag is the chart's appVersion.
  image:
    repository: localhost/dqlitefs
    tag: ""
    pullPolicy: IfNotPresent
  # More options of `dqlitefs mount`, such as --local=*.log
  options: []
  # A Secret with the key `secret`, from `dqlitefs secret`. Without it, the chart generates one, and keeps it in upgrades.
  # Set this if you deploy with `helm template` or Argo CD, which would generate another secret each time.
  # In a running release, the new Secret must hold the same secret, or a replaced pod cannot reach the others.
  existingSecret: ""
  resources:
    requests:
      cpu: 100m
      memory: 192Mi

# The volume of each pod. Kubernetes refuses a change after the installation.
storage:
  size: 10Gi
  # By default the cluster's default class.
  className: ""

# The first pod uploads a daily backup and all commits to object storage.
archive:
  enabled: false
  # An image with rclone and sh.
  image: ""
  # A destination of rclone, such as store:bucket/app
  destination: ""
  # A Secret with rclone's environment variables, such as RCLONE_CONFIG_STORE_TYPE.
  existingSecret: ""
  # Deletes the uploaded files that are not needed to go back so many days. By default, all files stay.
  keepDays: null
  # An empty cluster restores the newest state from the destination before the application starts.
  restoreIfEmpty: true
  # More options of `dqlitefs archive`, such as --base-every=6h
  options: []
  resources: {}

# Needs the Prometheus operator.
podMonitor:
  enabled: false
  interval: 30s
  labels: {}

# required: each pod needs a machine of its own. preferred: pods may share a machine, and then fail together.
antiAffinity: preferred

# These have the same form as in a pod.
imagePullSecrets: []
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
volumes: []
podAnnotations: {}
podLabels: {}
