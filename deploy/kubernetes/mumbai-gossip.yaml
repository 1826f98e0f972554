# Three nodes. Programs in the cluster use them at http://mumbai-gossip:7100. See docs/deploy.md.
#
# A StatefulSet, because each node has an id and a state directory that must outlive its pod.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mumbai-gossip
spec:
  serviceName: gossip
  replicas: 3
  # With the default, no pod is replaced while pod 0 is down, and pod 0 can become ready alone and empty.
  podManagementPolicy: Parallel
  selector:
    matchLabels: &labels {app.kubernetes.io/name: mumbai-gossip}
  template:
    metadata:
      labels: *labels
    spec:
      containers:
        - name: mumbai-gossip
          # Build it with deploy/Containerfile, push it to your own registry, and put its name here.
          image: registry.example.org/mumbai-gossip:0.5.0
          args:
            - run
            - --host=$(POD_IP)
            - --port=9100
            - --seed=gossip:9100
            - --key-file=/keys/cluster.key
            - --state-dir=/state
            # On all addresses: `kubectl exec` and `kubectl port-forward` use that of localhost.
            - "--http=[::]:7100"
            # The Service sends requests for some seconds after SIGTERM. A preStop hook can
            # wait instead only since Kubernetes 1.30: the image has no `sleep`.
            - --http-drain=5
            - --log-format=json
          env:
            - name: MUMBAI_GOSSIP_ID
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: MUMBAI_GOSSIP_HTTP_TOKEN
              valueFrom:
                secretKeyRef: {name: mumbai-gossip, key: http-token}
            # For Prometheus and other clients that only read.
            - name: MUMBAI_GOSSIP_HTTP_READ_TOKEN
              valueFrom:
                secretKeyRef: {name: mumbai-gossip, key: http-read-token, optional: true}
          ports:
            - {name: gossip, containerPort: 9100, protocol: UDP}
            - {name: http, containerPort: 7100}
          livenessProbe:
            httpGet: {path: /health, port: http}
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            # Enough for the default limits on entries and tombstones (docs/guarantees.md). All pods hold the
            # same store, so with less they would all be killed together, and again at every start.
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: state, mountPath: /state}
            - {name: keys, mountPath: /keys, readOnly: true}
      volumes:
        - name: keys
          secret:
            secretName: mumbai-gossip
            defaultMode: 0440
            items:
              - {key: cluster.key, path: cluster.key}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After a burst of writes, the handoff can take 20 seconds on top of --http-drain.
      terminationGracePeriodSeconds: 30
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
# The addresses of all pods, by which the nodes find each other.
apiVersion: v1
kind: Service
metadata:
  name: gossip
spec:
  clusterIP: None
  # At a start of the whole cluster, the pods must find each other before any is ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: mumbai-gossip}
  ports:
    - {name: gossip, port: 9100, protocol: UDP}
---
# The HTTP API of any ready node.
apiVersion: v1
kind: Service
metadata:
  name: mumbai-gossip
spec:
  selector: {app.kubernetes.io/name: mumbai-gossip}
  ports:
    - {name: http, port: 7100, targetPort: http}
---
# Draining machines stops one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: mumbai-gossip
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: mumbai-gossip}
