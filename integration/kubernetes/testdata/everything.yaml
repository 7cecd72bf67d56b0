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
serviceMonitor: {enabled: true, labels: {release: prometheus}, interval: 1m, userSecret: prometheus}
