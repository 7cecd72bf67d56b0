image: registry.example/chronosdb:test
imagePullPolicy: Always
imagePullSecrets: [{name: registry}]
replicas: 12
config:
  max-request-bytes: 10000000
  auto-create-topics: false
  topic-defaults: retention.ms=86400000 cleanup.policy=compact,delete
env: [{name: GOMAXPROCS, value: "4"}]
security: {tlsSecret: "1", peerSecret: "2", adminSecret: "3"}
external:
  type: LoadBalancer
  host: broker-{id}.example.com
  port: 443
  annotations: {external-dns.alpha.kubernetes.io/hostname: "broker-{id}.example.com"}
  sourceRanges: [192.0.2.0/24]
storage: {size: 1.5Ti, className: fast}
resources: {limits: {memory: 8Gi}}
nodeSelector: {pool: "7"}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: high
podAnnotations: {example.com/note: "true"}
podLabels: {team: "42"}
clusterDomain: k8s.example
metricsPort: 9404
serviceMonitor: {enabled: true, labels: {release: prometheus}, interval: 1m, userSecret: prometheus}
backup:
  enabled: true
  location: s3://example-backups/second
  schedule: "*/15 * * * *"
  keepFor: 30d
  flags: [--rate=100MiB]
  user: "4"
  passwordSecret: "5"
restore: {location: s3://example-backups/first, backup: "6", flags: [--topic=orders]}
backupStorage:
  credentialsSecret: s3-keys
  serviceAccountName: s3-role
  env: [{name: AWS_REGION, value: eu-west-1}]
  caSecret: "7"
remoteStorage:
  location: s3://example-records/second
  credentialsSecret: record-keys
  endpoint: https://storage.example
  sse: AES256
  caSecret: "8"
