# docs/operate/kubernetes.md has the steps. NAME is the release's name, followed by "-chronosdb" unless it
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
envFrom: []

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

# Helm alone cannot change these after the installation. docs/operate/kubernetes-operations.md says how to grow a volume.
storage:
  size: 20Gi
  className: "" # the default is the default storage class

# The store of tiered topics. For a role instead of the Secret, set serviceAccountName below.
# While restore.location is set, backupStorage.serviceAccountName replaces it, and needs the same access.
remoteStorage:
  location: "" # s3://bucket/prefix, or a directory below /remote with claimName
  credentialsSecret: "" # its keys become variables: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
  endpoint: "" # the URL of storage other than Amazon's
  region: ""
  addressing: "" # the style of the bucket's address: auto, path or virtual
  sse: "" # server-side encryption: AES256, aws:kms or aws:kms:dsse
  sseKmsKey: ""
  caSecret: "" # ca.crt, for an endpoint whose certificate is from a private CA
  claimName: "" # an existing ReadWriteMany PersistentVolumeClaim, which is mounted at /remote

resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    # A broker sizes its cache from this limit: 512 MiB of 2Gi. Without a limit, it uses the node's memory.
    memory: 2Gi

# required: two brokers never share a node. preferred: they may, so one node's failure can stop the cluster.
antiAffinity: required
# The brokers' --rack. zone: the pod's label topology.kubernetes.io/zone, which Kubernetes 1.35 sets.
# node: the name of the pod's node. none: no rack.
rack: zone

# These settings apply to all pods: the brokers, a standby and the CronJob's jobs.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
runtimeClassName: ""
schedulerName: ""
dnsPolicy: ""
dnsConfig: {}
hostAliases: []
containerSecurityContext: {} # each key replaces that of the chart's containers
# On OpenShift, which assigns the IDs, set the first three to null.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault

# These settings apply to the brokers and a standby.
priorityClassName: ""
affinity: {} # the chart adds the term of antiAffinity
topologySpreadConstraints: [] # replaces the spread across zones; a missing labelSelector means the brokers
serviceAccountName: "" # an existing account. To stop using it, set the value to default
automountServiceAccountToken: false
extraVolumes: []
extraVolumeMounts: [] # of the broker's container
extraInitContainers: []
extraContainers: []
terminationGracePeriodSeconds: 60
minReadySeconds: 0
# If Kubernetes refuses OnDelete, an earlier chart has created the StatefulSet. Upgrade once without it first.
updateStrategy: {} # {type: OnDelete}, or {rollingUpdate: {partition: 2}} to update only the pods from 2 on

clusterDomain: cluster.local

# A port for Prometheus and KEDA, such as 9404, that serves only health, metrics and lag. 0 is none.
metricsPort: 0

# A ServiceMonitor for the Prometheus Operator.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 15s
  # With security: a Secret with the username and password of a user that was created with --monitor.
  userSecret: ""

# A CronJob that creates a backup, checks a share of the data that it reuses, and prunes the old backups.
backup:
  enabled: false
  location: "" # s3://bucket/prefix, or a directory below /backups with backupStorage.claimName
  schedule: "0 * * * *"
  keepFor: 7d # the --keep-for of chronos backup create
  checkWithin: "" # its --check-within, the period in which all reused data is read again
  excludeTopics: []
  keySecret: "" # encrypts the backups: a Secret with a public age key under the key "key"
  flags: [] # more flags of chronos backup create, such as [--rate=100MiB]
  # With security: the job's user, and a Secret with its password. The default is NAME-backup.
  user: backup
  passwordSecret: ""
  resources:
    requests:
      cpu: 250m
      memory: 512Mi
  # Each setting for all pods can be repeated here, and then replaces the shared one, as podAnnotations: {} does.
  # A service mesh's proxy keeps a job from ending, so use a native sidecar, or leave its label out here.
  # The job also takes env, priorityClassName, affinity, topologySpreadConstraints, serviceAccountName,
  # automountServiceAccountToken, extraVolumes, extraVolumeMounts and extraInitContainers, and the CronJob takes
  # timeZone, startingDeadlineSeconds, successfulJobsHistoryLimit and failedJobsHistoryLimit.

# Fills the empty volumes of a new release from a backup. Clear the location once the brokers are ready.
restore:
  location: "" # like backup.location
  backup: "" # an ID from chronos backup list; required, so that all pods restore the same backup
  name: "" # any name that no other restore of this backup has, such as drill-1; it is part of the cluster ID
  keySecret: "" # for encrypted backups: a Secret with the secret age key under the key "key"
  flags: [] # more flags of chronos restore, such as [--topic=orders]
  extraVolumeMounts: [] # of the restore's container, from extraVolumes

# Instead of brokers, the pods keep their volumes at the newest backup in restore.location.
standby:
  enabled: false
  interval: "" # the --interval of chronos restore
  maxLag: "" # its --max-lag: a pod with an older backup is not ready

# How the CronJob, a restore and a standby reach their locations.
backupStorage:
  credentialsSecret: "" # its keys become variables: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
  serviceAccountName: "" # instead of the Secret: an existing account that has a role for the bucket
  env: [] # such as AWS_REGION and AWS_ENDPOINT_URL
  sse: "" # server-side encryption in S3: AES256, aws:kms or aws:kms:dsse
  sseKmsKey: ""
  addressing: "" # the style of the bucket's address: auto, path or virtual
  caSecret: "" # ca.crt, for an endpoint whose certificate is from a private CA
  claimName: "" # an existing PersistentVolumeClaim, which is mounted at /backups
