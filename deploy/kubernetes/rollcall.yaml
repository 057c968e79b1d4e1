---
# Source: rollcall/templates/servers.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "rollcall"
  labels:
    app.kubernetes.io/instance: rollcall
    app.kubernetes.io/name: rollcall
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/instance: rollcall
      app.kubernetes.io/name: rollcall
---
# Source: rollcall/templates/servers.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: "rollcall"
  labels:
    app.kubernetes.io/instance: rollcall
    app.kubernetes.io/name: rollcall
  annotations:
    rollcall/credentials: "rollcall-credentials"
data:
  # The number of servers that bootstrap the cluster. It is kept here so that scaling does not restart the pods.
  servers: "3"
---
# Source: rollcall/templates/servers.yaml
# The Service for clients: HTTP, and DNS on the standard port.
apiVersion: v1
kind: Service
metadata:
  name: "rollcall"
  labels:
    app.kubernetes.io/instance: rollcall
    app.kubernetes.io/name: rollcall
spec:
  selector:
    app.kubernetes.io/instance: rollcall
    app.kubernetes.io/name: rollcall
  ports:
    - {name: http, port: 8500, targetPort: http}
    - {name: dns, port: 53, targetPort: dns, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: dns-tcp}
---
# Source: rollcall/templates/servers.yaml
# All pods, ready or not: a second address for DNS and stale reads when quorum is lost.
apiVersion: v1
kind: Service
metadata:
  name: rollcall-fallback
  # Another name keeps the ServiceMonitor from scraping each pod twice.
  labels:
    app.kubernetes.io/instance: rollcall
    app.kubernetes.io/name: rollcall-fallback
spec:
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/instance: rollcall
    app.kubernetes.io/name: rollcall
  ports:
    - {name: http, port: 8500, targetPort: http}
    - {name: dns, port: 53, targetPort: dns, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: dns-tcp}
---
# Source: rollcall/templates/servers.yaml
# The servers find each other through this headless Service, even before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: rollcall-servers
  labels:
    app.kubernetes.io/instance: rollcall
    app.kubernetes.io/name: rollcall
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/instance: rollcall
    app.kubernetes.io/name: rollcall
  ports:
    - {name: server, port: 8300, targetPort: server}
---
# Source: rollcall/templates/servers.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "rollcall"
  labels:
    app.kubernetes.io/instance: rollcall
    app.kubernetes.io/name: rollcall
spec:
  replicas: 3
  serviceName: rollcall-servers
  podManagementPolicy: Parallel # the pods must start together to form a quorum
  selector:
    matchLabels:
      app.kubernetes.io/instance: rollcall
      app.kubernetes.io/name: rollcall
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: rollcall
        app.kubernetes.io/name: rollcall
      annotations:
        prometheus.io/param_format: prometheus
        prometheus.io/path: /v1/agent/metrics
        prometheus.io/port: "8500"
        prometheus.io/scrape: "true"
        # The server's settings. See "Settings for clients" in docs/guides/kubernetes.md.
        rollcall/settings: |
          {
            "acl": {
              "default_policy": "deny",
              "enabled": true
            },
            "datacenter": "dc1",
            "leave_after_terminate": true,
            "log_json": true,
            "performance": {
              "leave_drain_time": "5s"
            }
          }
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 8500
        runAsGroup: 8500
        fsGroup: 8500
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity: # a node failure should affect only one server
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/instance: rollcall
                    app.kubernetes.io/name: rollcall
      containers:
        - name: rollcall
          image: "rollcall:0.5.0"
          imagePullPolicy: IfNotPresent
          args:
            - agent
            - -server
            - -bootstrap-expect=$(SERVERS)
            - -node=$(POD_NAME)
            - -advertise=$(POD_IP)
            - -client=0.0.0.0 # in an IPv6 pod, this also listens on ::
            - -data-dir=/var/lib/rollcall
            - -config-dir=/etc/rollcall.d
            - -retry-join=rollcall-0.rollcall-servers
            - -retry-join=rollcall-servers # resolves to all pods
            - -default=acl.tokens.dns=@/etc/rollcall/credentials/management-token
            - -default=acl.tokens.initial_management=@/etc/rollcall/credentials/management-token
            - -default=encrypt_servers=@/etc/rollcall/credentials/encrypt-servers
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: SERVERS
              valueFrom: {configMapKeyRef: {name: "rollcall", key: servers}}
            - name: ROLLCALL_ENCRYPT
              valueFrom: {secretKeyRef: {name: "rollcall-credentials", key: encrypt}}
          ports:
            - {name: http, containerPort: 8500}
            - {name: dns, containerPort: 8600, protocol: UDP}
            - {name: dns-tcp, containerPort: 8600}
            - {name: server, containerPort: 8300}
          # A pod becomes ready when it has joined and the cluster can tolerate the next restart, so a bad
          # update stops at the first pod. A partitioned pod is not ready. A pod that knows that no server
          # has a leader stays ready, because it still serves stale reads.
          readinessProbe:
            httpGet: {path: "/v1/status/ready?prefer-leader", port: http, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # The port stays closed while a restored state is verified. This allows an hour for it.
          startupProbe:
            httpGet: {path: /v1/status/leader, port: http, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /v1/status/leader, port: http, scheme: HTTP}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          volumeMounts:
            - {name: data, mountPath: /var/lib/rollcall}
            - {name: config, mountPath: /etc/rollcall.d, readOnly: true}
            - {name: credentials, mountPath: /etc/rollcall/credentials, readOnly: true}
      volumes:
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - downwardAPI:
                  items:
                    - {path: +defaults.json, fieldRef: {fieldPath: "metadata.annotations['rollcall/settings']"}}
        - name: credentials
          secret:
            secretName: "rollcall-credentials"
            defaultMode: 0440
            items:
              - {key: encrypt-servers, path: encrypt-servers}
              - {key: management-token, path: management-token}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
