{{- $name := .Release.Name -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coffer.metadata" (list . "-config") | nindent 2 }}
data:
  coffer.hcl: |
    {{- include "coffer.config" . | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "coffer.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "coffer.serverLabels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "coffer.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-internal
  # One pod alone never becomes ready.
  podManagementPolicy: Parallel
  updateStrategy: { type: {{ .Values.updateStrategy }} }
  selector:
    matchLabels:
      {{- include "coffer.serverLabels" . | nindent 6 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.storage.size }} } }
        {{- with .Values.storage.class }}
        storageClassName: {{ quote . }}
        {{- end }}
  template:
    metadata:
      labels: {{ merge (include "coffer.serverLabels" . | fromYaml) .Values.podLabels | toJson }}
      annotations: {{ merge (dict "checksum/config" (print (include "coffer.config" .) .Values.names | sha256sum)) .Values.podAnnotations | toJson }}
    spec:
      {{- include "coffer.podSettings" . | nindent 6 }}
      serviceAccountName: {{ quote $name }}
      # Time to transfer the leadership and to finish open requests.
      terminationGracePeriodSeconds: {{ add .Values.service.removalSeconds 60 }}
      topologySpreadConstraints:
        {{- range $key, $isRequired := dict "kubernetes.io/hostname" true "topology.kubernetes.io/zone" (eq .Values.zones "required") }}
        - topologyKey: {{ $key }}
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" $isRequired }}
          maxSkew: 1
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              {{- include "coffer.serverLabels" $ | nindent 14 }}
        {{- end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }}-config } }
        - { name: run, emptyDir: { medium: Memory, sizeLimit: 1Mi } }
        - { name: tmp, emptyDir: {} }
        {{- with .Values.seal.secret }}
        - { name: seal, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
        {{- end }}
        {{- range .Values.volumes }}
        - {{ toJson . }}
        {{- end }}
      initContainers:
        - {{- include "coffer.setupContainer" . | nindent 10 }}
          command: [coffer, setup, pod, {{ quote $name }}, /volume/node, /run/coffer/setup-password]
          volumeMounts:
            - { name: data, mountPath: /volume }
            - { name: run, mountPath: /run/coffer }
      containers:
        - name: coffer
          image: {{ include "coffer.image" . | quote }}
          {{- include "coffer.containerSettings" . | nindent 10 }}
          command: [coffer, server, -config=/etc/coffer/coffer.hcl]
          resources:
            requests: { cpu: {{ quote .Values.cpu }}, memory: {{ .Values.memory }} }
            limits: { memory: {{ .Values.memory }} }
          env:
            - { name: VAULT_K8S_POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: VAULT_K8S_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: VAULT_RAFT_NODE_ID, value: "$(VAULT_K8S_POD_NAME)" }
            - { name: VAULT_CLUSTER_ADDR, value: "https://$(VAULT_K8S_POD_NAME).{{ $name }}-internal:8201" }
            # For `kubectl exec`. A token of `coffer login` stays in memory.
            - { name: HOME, value: /run/coffer }
            - { name: VAULT_ADDR, value: "https://{{ include "coffer.service" . }}:8200" }
            - { name: VAULT_CACERT, value: /volume/node/ca.crt }
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: https, containerPort: 8200 }
            - { name: cluster, containerPort: 8201 }
            {{- if include "coffer.isMonitored" . }}
            - { name: metrics, containerPort: 8202 }
            {{- end }}
          volumeMounts:
            - { name: data, mountPath: /volume }
            # The paths of machines, because all sites of a set have the same audit devices and schedules.
            - { name: data, mountPath: /var/log/coffer, subPath: audit }
            - { name: data, mountPath: /var/lib/coffer-backups, subPath: backups }
            - { name: config, mountPath: /etc/coffer, readOnly: true }
            - { name: run, mountPath: /run/coffer }
            - { name: tmp, mountPath: /tmp }
            {{- if .Values.seal.secret }}
            - { name: seal, mountPath: /etc/coffer-seal, readOnly: true }
            {{- end }}
            {{- range .Values.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
          # Opening a large database takes time.
          startupProbe:
            httpGet: { scheme: HTTPS, port: https, path: /v1/sys/live }
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: { scheme: HTTPS, port: https, path: /v1/sys/live }
            timeoutSeconds: 10
            failureThreshold: 12
          # The threshold outlasts an election.
          readinessProbe:
            httpGet: { scheme: HTTPS, port: https, path: "/v1/sys/ready?rollout=true" }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 4
          lifecycle:
            preStop: { sleep: { seconds: {{ int .Values.service.removalSeconds }} } }
