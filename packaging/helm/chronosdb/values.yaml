# docs/kubernetes.md has the steps. NAME is the release's name, followed by "-chronosdb" unless it
# contains that word.

# Required: the image that you have built from the Dockerfile, as REGISTRY/chronosdb:TAG.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # as [{name: registry}]

# The number of brokers: 3 or more, or 1 for a trial. Pod NAME-N is broker N.
# Before you lower the number, run chronos cluster remove for each broker that goes.
replicas: 3

# More flags of chronos serve, written as on the command line, such as
# {num-partitions: 8, topic-defaults: "retention.ms=86400000 cleanup.policy=delete"}.
config: {}
# More environment variables. Their values and those of config can use $(POD_NAME).
env: []

security:
  # TLS, SASL and ACLs. With false, every pod of the Kubernetes cluster can read and change all data.
  enabled: true
  tlsSecret: "" # tls.crt, tls.key and ca.crt for clients; the default is NAME-tls
  peerSecret: "" # the same keys for brokers, from another CA; the default is NAME-peer
  adminSecret: "" # password, for the user admin; the default is NAME-admin

# Access from outside Kubernetes, through one Service for each pod.
external:
  type: None # or NodePort or LoadBalancer
  # The host that a broker advertises. {id} stands for its node ID, and LoadBalancer requires it.
  host: ""
  port: 9094 # of each load balancer
  firstNodePort: 30092 # broker N gets this node port plus N
  annotations: {} # of each Service; {id} is replaced here too
  sourceRanges: [] # the networks that may use the load balancers

# Kubernetes does not let you change these after the installation.
storage:
  size: 20Gi
  className: "" # the default is the default storage class

resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 2Gi

# required: two brokers never share a node. preferred: they may, so one node's failure can stop the cluster.
antiAffinity: required
# The brokers' --rack. zone: the pod's label topology.kubernetes.io/zone, which Kubernetes 1.35 sets.
# node: the name of the pod's node. none: no rack.
rack: zone
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# On OpenShift, which assigns the IDs, set the first three to null.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault

clusterDomain: cluster.local

# A ServiceMonitor for the Prometheus Operator.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 15s
  # With security: a Secret with the username and password of a user that was created with --monitor.
  userSecret: ""

# A CronJob that creates a backup, and then prunes the old ones.
backup:
  enabled: false
  location: "" # s3://bucket/prefix, or a directory below /backups with backupStorage.claimName
  schedule: "0 * * * *"
  keepFor: 7d # the --keep-for of chronos backup create
  flags: [] # more flags of chronos backup create, such as [--rate=100MiB]
  # With security: the job's user, and a Secret with its password. The default is NAME-backup.
  user: backup
  passwordSecret: ""
  resources:
    requests:
      cpu: 250m
      memory: 512Mi

# Fills the empty volumes of a new release from a backup. Clear the location once the brokers are ready.
restore:
  location: "" # like backup.location
  backup: "" # an ID from chronos backup list; required, so that all pods restore the same backup
  flags: [] # more flags of chronos restore, such as [--topic=orders]

# How the CronJob and a restore reach their locations.
backupStorage:
  credentialsSecret: "" # its keys become variables: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
  serviceAccountName: "" # instead of the Secret: an existing account that has a role for the bucket
  env: [] # such as AWS_REGION and AWS_ENDPOINT_URL
  caSecret: "" # ca.crt, for an endpoint whose certificate is from a private CA
  claimName: "" # an existing PersistentVolumeClaim, which is mounted at /backups
