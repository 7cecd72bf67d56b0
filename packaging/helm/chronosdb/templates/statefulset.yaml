{{- include "chronosdb.check" . }}
{{- $name := include "chronosdb.name" . }}
{{- $domain := include "chronosdb.podDomain" . }}
{{- $isExternal := ne .Values.external.type "None" }}
{{- $secrets := .Values.security.enabled | ternary (list "tls" "peer" "admin") list }}
{{- $scheme := .Values.security.enabled | ternary "HTTPS" "HTTP" }}
{{- /* The first three pods bootstrap the cluster and later pods join them, so scaling restarts no pod. */}}
{{- /* A restore spreads the partitions over all pods, so they are all first members. */}}
{{- $restore := .Values.restore }}
{{- $storage := dict "root" . "location" $restore.location "keySecret" $restore.keySecret "readOnly" true }}
{{- $isStandby := include "chronosdb.isStandby" . }}
{{- $nodeID := dict "fieldRef" (dict "fieldPath" "metadata.labels['apps.kubernetes.io/pod-index']") }}
{{- $remote := include "chronosdb.remote" . | fromJson }}
{{- $peers := list }}
{{- range $id := until (int (empty $restore.location | ternary (min 3 .Values.replicas) .Values.replicas)) }}
  {{- $peers = append $peers (printf "%d@%s-%d.%s:9093" $id $name $id $domain) }}
{{- end }}
{{- $restoring := dict "storage" $storage "peers" (join "," $peers) "nodeID" $nodeID -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "chronosdb.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-brokers
  # No broker becomes ready alone, so the pods must start together.
  podManagementPolicy: Parallel
  {{- /* The default is stated, because a server-side apply can remove only fields that it has set, and a change */}}
  {{- /* to OnDelete must remove rollingUpdate. A strategy that somebody has set with kubectl is left alone. */}}
  {{- $strategy := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "updateStrategy" dict }}
  {{- $isDefault := and (ne (dig "type" "" $strategy) "OnDelete") (not (dig "rollingUpdate" "partition" 0 $strategy)) }}
  {{- if or .Values.updateStrategy $isDefault }}
  updateStrategy: {{ include "chronosdb.updateStrategy" (.Values.updateStrategy | default dict) }}
  {{- end }}
  {{- with .Values.minReadySeconds }}
  minReadySeconds: {{ int . }}
  {{- end }}
  selector:
    matchLabels: {{- include "chronosdb.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- toYaml (merge (include "chronosdb.selector" . | fromYaml) .Values.podLabels) | nindent 8 }}
      annotations:
        {{- /* A broker reads its file only at a start, so a change of the file must restart the pods. */}}
        {{- $settings := pick .Values.external "type" "host" "port" "firstNodePort" }}
        {{- toYaml (merge (dict "checksum/external" (toJson $settings | sha256sum)) .Values.podAnnotations) | nindent 8 }}
    spec:
      {{- include "chronosdb.podFields" .Values | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 60 | int }}
      affinity: {{ include "chronosdb.affinity" . }}
      topologySpreadConstraints: {{ include "chronosdb.spread" . }}
      {{- /* Kubernetes would keep the account after the restore if the field were only removed. */}}
      {{- $account := .Values.backupStorage.serviceAccountName }}
      {{- if and $account $restore.location }}
      serviceAccountName: {{ quote $account }}
      {{- else if or $account .Values.serviceAccountName }}
      serviceAccountName: {{ .Values.serviceAccountName | default "default" | quote }}
      {{- end }}
      {{- $restoresOnce := and $restore.location (not $isStandby) }}
      {{- if or $restoresOnce .Values.extraInitContainers }}
      initContainers:
        {{- range .Values.extraInitContainers }}
        - {{ toJson . }}
        {{- end }}
        {{- if $restoresOnce }}
        {{- include "chronosdb.restoreContainer" $restoring | indent 8 }}
        {{- end }}
      {{- end }}
      containers:
        {{- if $isStandby }}
        {{- include "chronosdb.restoreContainer" $restoring | indent 8 }}
        {{- else }}
        - name: chronosdb
          image: {{ .Values.image | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          # The image has no shell. Kubernetes itself replaces $(POD_NAME).
          args:
            - serve
            - --data-dir=/data
            - --kafka-addr=0.0.0.0:9092
            - --advertised-addr=$(POD_NAME).{{ $domain }}:9092
            - --http-addr=0.0.0.0:8080
            {{- with .Values.metricsPort }}
            - --metrics-addr=0.0.0.0:{{ int . }}
            {{- end }}
            - --peer-addr=0.0.0.0:9093
            - --advertised-peer-addr=$(POD_NAME).{{ $domain }}:9093
            - --peers={{ join "," $peers }}
            {{- if .Values.security.enabled }}
            - --peer-cert=/secrets/peer/tls.crt
            - --peer-key=/secrets/peer/tls.key
            - --peer-ca=/secrets/peer/ca.crt
            - --kafka-protocol=sasl_ssl
            - --http-protocol=https
            - --tls-cert=/secrets/tls/tls.crt
            - --tls-key=/secrets/tls/tls.key
            - --admin-password-file=/secrets/admin/password
            {{- else }}
            - --peer-allow-plaintext
            {{- if .Values.backup.enabled }}
            - --http-allow-remote-writes # Without authorization, only localhost could take a backup.
            {{- end }}
            {{- end }}
            {{- if $isExternal }}
            - --listeners=external=sasl_ssl://0.0.0.0:9094
            - --config=/config/chronos/$(POD_NAME).yaml
            {{- end }}
            {{- range $flag, $value := $remote.flags }}
            - {{ printf "--%s=%s" $flag $value | quote }}
            {{- end }}
            {{- /* In a shared file, a bad flag would also stop the pods that an update has not reached. */}}
            {{- range $flag, $value := .Values.config }}
            - {{ printf "--%s=%s" $flag (kindIs "string" $value | ternary $value (toJson $value)) | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: CHRONOS_NODE_ID
              valueFrom: {{ toJson $nodeID }}
            {{- with get (dict "zone" "metadata.labels['topology.kubernetes.io/zone']" "node" "spec.nodeName") .Values.rack }}
            - name: CHRONOS_RACK
              valueFrom: {fieldRef: {fieldPath: {{ quote . }}}}
            {{- end }}
            - name: XDG_CONFIG_HOME # Commands read chronos/profiles.yaml below it.
              value: /config
            {{- with concat $remote.env (.Values.env | default list) }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with concat $remote.envFrom (.Values.envFrom | default list) }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peer, containerPort: 9093}
            - {name: http, containerPort: 8080}
            {{- with .Values.metricsPort }}
            - {name: metrics, containerPort: {{ int . }}}
            {{- end }}
            {{- if $isExternal }}
            - {name: external, containerPort: 9094}
            {{- end }}
          # This route succeeds during a long recovery too, so no startup probe is needed.
          livenessProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Rolling updates and the disruption budget wait for this probe. Three failures outlast an election.
          readinessProbe:
            httpGet: {path: /health/synced, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{ include "chronosdb.containerSecurity" .Values }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config/chronos, readOnly: true}
            {{- range $secrets }}
            - {name: {{ . }}, mountPath: /secrets/{{ . }}, readOnly: true}
            {{- end }}
            {{- range concat $remote.mounts (.Values.extraVolumeMounts | default list) }}
            - {{ toJson . }}
            {{- end }}
        {{- end }}
        {{- range .Values.extraContainers }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- range $secrets }}
        - name: {{ . }}
          secret:
            secretName: {{ include "chronosdb.secret" (list $ .) | quote }}
            defaultMode: 288 # 0440
        {{- end }}
        {{- if $restore.location }}
        {{- include "chronosdb.storageVolumes" $storage | nindent 8 }}
        {{- end }}
        {{- range concat $remote.volumes (.Values.extraVolumes | default list) }}
        - {{ toJson . }}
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
