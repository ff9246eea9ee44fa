# Three pods, each with an application and a dqlitefs node as its sidecar. The Helm chart in chart/ does more.
#
#   dqlitefs secret ./secret
#   kubectl create secret generic app-dqlitefs --from-file=secret=./secret
#   kubectl apply -f kubernetes.yaml
#
# Replace the two images first, and the user 1000 with your application's. Add your own Service in front of it.
# Do not set fsGroup: it would change the group and mode of the files in the data directory.

# Gives each pod the stable name app-N.app-nodes, whatever its IP address is.
apiVersion: v1
kind: Service
metadata:
  name: app-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the nodes must find each other before they are ready
  selector:
    app.kubernetes.io/name: app
  ports:
    - name: raft
      port: 7000
    - name: metrics
      port: 7080
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: app
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: app
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  serviceName: app-nodes
  replicas: 3
  podManagementPolicy: Parallel # no pod becomes ready before a majority runs
  selector:
    matchLabels:
      app.kubernetes.io/name: app
  template:
    metadata:
      labels:
        app.kubernetes.io/name: app
    spec:
      shareProcessNamespace: true # the daemon identifies the application's processes
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 90
      affinity: # make it required in production
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: app
      initContainers:
        - name: dqlitefs
          image: localhost/dqlitefs:0.10.0
          restartPolicy: Always # a native sidecar: starts before the application, and stops after it
          command:
            - dqlitefs-node
            - --secret=/etc/dqlitefs/secret
            - --listen=[::]:7000
            - --advertise=$(POD_NAME).app-nodes:7000
            - --join=app-0.app-nodes:7000,app-1.app-nodes:7000,app-2.app-nodes:7000
            - --http=[::]:7080
            # Ends processes whose file handles are revoked, or of a previous mount. The kubelet restarts their container.
            - --revoked=terminate
            - --revoked-grace=30
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: DQLITEFS_OWNER
              value: "1000:1000"
          ports:
            - name: raft
              containerPort: 7000
            - name: metrics
              containerPort: 7080
          securityContext:
            privileged: true # Kubernetes requires it for Bidirectional propagation
          resources:
            requests:
              cpu: 100m
              memory: 192Mi
          # The application starts when this probe has succeeded. A new node may copy data for a day.
          # It passes on a full disk, so that the application can make room.
          startupProbe:
            httpGet:
              path: /readyz/reads
              port: 7080
            periodSeconds: 2
            failureThreshold: 43200
          # A rolling update waits until the node has caught up.
          readinessProbe:
            httpGet:
              path: /readyz
              port: 7080
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet:
              path: /livez
              port: 7080
            timeoutSeconds: 5
            failureThreshold: 6
          # The pod's containers share one grace period. This hook runs at its start, and kills an application that has used up its
          # part. SIGTERM reaches the other containers only after that, and the node then hands leadership over.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - >-
                    (sleep 30; cd /proc; for pid in [0-9]*; do
                    grep -q ' fuse.dqlitefs ' $pid/mounts && ! grep -q ' /var/lib/dqlitefs ' $pid/mounts && kill -KILL $pid;
                    done) </dev/null >/dev/null 2>&1 &
          volumeMounts:
            - name: shared
              mountPath: /shared
              mountPropagation: Bidirectional
            - name: data
              mountPath: /var/lib/dqlitefs
            - name: secret
              mountPath: /etc/dqlitefs
              readOnly: true
      containers:
        - name: app
          image: localhost/app:1 # keeps its databases in /shared/db
          securityContext:
            runAsUser: 1000
            runAsGroup: 1000
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: shared
              mountPath: /shared
              mountPropagation: HostToContainer
      volumes:
        - name: shared
          emptyDir: {}
        - name: secret
          secret:
            secretName: app-dqlitefs
            defaultMode: 0400
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
