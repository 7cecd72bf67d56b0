# An example of the relay with a standby. Set the image, the profiles and the topics, and run:
#   kubectl create secret generic chronos-relay --from-file ca.crt --from-file relay.password
#   kubectl apply --filename relay-kubernetes.yaml
# After changing a profile or the Secret, run `kubectl rollout restart deployment chronos-relay`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: chronos-relay
data:
  # A secure ChronosDB needs the same settings as Kafka.
  profiles.yaml: |
    profiles:
      chronos:
        bootstrap:
          - chronosdb:9092
      kafka:
        bootstrap:
          - kafka.example:9093
        ca: /secrets/ca.crt
        user: relay
        password-file: /secrets/relay.password
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: chronos-relay
spec:
  replicas: 2
  selector:
    matchLabels: &labels {app.kubernetes.io/name: chronos-relay}
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: *labels}}
      containers:
        - name: relay
          image: registry.example/chronosdb:1
          args: [relay, --kafka=kafka, --chronos=chronos, "--http-addr=0.0.0.0:8181", reminders]
          ports: [{name: http, containerPort: 8181}]
          # No probe uses /health: a restart does not cure its 503, which would also stall the rollout of a remedy.
          readinessProbe: {httpGet: {path: /metrics, port: http}}
          env: [{name: XDG_CONFIG_HOME, value: /config}]
          resources: {requests: {cpu: 100m, memory: 256Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: profiles, mountPath: /config/chronos}
            - {name: secrets, mountPath: /secrets}
      volumes:
        - {name: profiles, configMap: {name: chronos-relay}}
        - {name: secrets, secret: {secretName: chronos-relay, defaultMode: 0440}}
