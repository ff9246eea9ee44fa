{{- include "dqlitefs.check" . }}
{{- $name := .Release.Name }}
{{- $app := .Values.app }}
{{- $single := include "dqlitefs.single" . }}
{{- $isRecent := semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
{{- $drains := and (not $single) $app.port $isRecent }}
{{- $init := list }}
{{- if and $app.init $app.enabled }}
{{- $init = list "/dqlitefs/dqlitefs-init" (int $app.user) (include "dqlitefs.group" .) | toStrings }}
{{- end }}
{{- $command := concat $init ($app.command | default list) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "dqlitefs.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ int .Values.replicas }}
  podManagementPolicy: Parallel # no pod becomes ready before a majority runs
  selector:
    matchLabels:
      {{- include "dqlitefs.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "dqlitefs.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        checksum/scripts: {{ (.Files.Glob "scripts/*").AsConfig | sha256sum }}
        kubectl.kubernetes.io/default-container: app
        {{- if and $init (not $isRecent) }}
        container.apparmor.security.beta.kubernetes.io/app: unconfined
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      shareProcessNamespace: true # the daemon identifies the application's processes
      serviceAccountName: {{ $name }}-dqlitefs
      automountServiceAccountToken: false
      enableServiceLinks: false # a release named after its application would set that application's NAME_PORT
      terminationGracePeriodSeconds: {{ add $app.graceSeconds 60 }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
      {{- with get $.Values $key }}
      {{- dict $key . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "dqlitefs.selector" . | fromYaml)) }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- list $apart | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- list (dict "weight" 100 "podAffinityTerm" $apart) | toYaml | nindent 12 }}
          {{- end }}
      initContainers:
        {{- range $step := list "volumes" "bind" }}
        - name: prepare-{{ $step }}
          {{- include "dqlitefs.image" $ | nindent 10 }}
          command: [sh, /scripts/prepare.sh, {{ $step }}]
          securityContext:
            privileged: true
          resources:
            {{- toYaml $.Values.dqlitefs.resources | nindent 12 }}
          volumeMounts:
            - {name: shared, mountPath: /shared, mountPropagation: Bidirectional}
            - {name: scripts, mountPath: /scripts}
            {{- if eq $step "bind" }}
            - {name: app, mountPath: /app, mountPropagation: Bidirectional}
            {{- else }}
            - {name: program, mountPath: /dqlitefs}
            {{- end }}
        {{- end }}
        - name: dqlitefs
          {{- include "dqlitefs.image" . | nindent 10 }}
          restartPolicy: Always # a native sidecar: starts before the application, and stops after it
          command: [sh, /scripts/node.sh]
          args:
            - --secret=/etc/dqlitefs/secret
            - --listen=[::]:7000
            - --advertise=$(POD_NAME).{{ $name }}-nodes:7000
            - --join={{ $name }}-0.{{ $name }}-nodes:7000,{{ $name }}-1.{{ $name }}-nodes:7000,{{ $name }}-2.{{ $name }}-nodes:7000
            - --http=[::]:7080
            # Ends processes whose file handles are revoked. The kubelet restarts their container.
            - --revoked=terminate
            - --revoked-grace={{ int $app.graceSeconds }}
            # A node refuses to start if the cluster has the other mode, which would not suit the application's containers.
            - --mode={{ .Values.mode }}
            {{- range .Values.dqlitefs.options }}
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "dqlitefs.podName" . | nindent 12 }}
            - name: DQLITEFS_OWNER
              value: "{{ int $app.user }}:{{ include "dqlitefs.group" . }}"
            - name: APP_PATH
              value: {{ clean $app.path | quote }}
          ports:
            - {name: raft, containerPort: 7000}
            - {name: metrics, containerPort: 7080}
          securityContext:
            privileged: true # Kubernetes requires it for Bidirectional propagation
          resources:
            {{- toYaml .Values.dqlitefs.resources | nindent 12 }}
          # The application starts when this probe has succeeded. A new node may copy data for a day.
          # It passes on a full disk, so that the application can make room.
          startupProbe:
            httpGet: {path: /readyz/reads, port: 7080}
            periodSeconds: 2
            failureThreshold: 43200
          # A rolling update waits until the node has caught up.
          readinessProbe:
            httpGet: {path: /readyz, port: 7080}
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: 7080}
            timeoutSeconds: 5
            failureThreshold: 6
          {{- if not $single }}
          # The pod's containers share one grace period. This hook runs at its start, and kills an application that has used up its
          # part. SIGTERM reaches the other containers only after that, and the node then hands leadership over.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - >-
                    (sleep {{ add $app.graceSeconds (empty $drains | ternary 0 5) }}; cd /proc; for pid in [0-9]*; do
                    grep -q ' fuse.dqlitefs ' $pid/mounts && ! grep -q ' /var/lib/dqlitefs ' $pid/mounts && kill -KILL $pid;
                    done) </dev/null >/dev/null 2>&1 &
          {{- end }}
          volumeMounts:
            - {name: shared, mountPath: /shared, mountPropagation: Bidirectional}
            - {name: data, mountPath: /var/lib/dqlitefs}
            - {name: secret, mountPath: /etc/dqlitefs, readOnly: true}
            - {name: scripts, mountPath: /scripts}
        {{- with .Values.archive }}
        {{- $restores := and .enabled .restoreIfEmpty $app.enabled }}
        {{- range $container := list ($restores | ternary "restore" "") (.enabled | ternary "archive" "") | compact }}
        {{- with $.Values.archive }}
        - name: {{ $container }}
          image: {{ quote .image }}
          {{- if eq $container "restore" }}
          command: [sh, /scripts/archive.sh, restore-if-empty]
          {{- else }}
          restartPolicy: Always # stops after the application and before the node, so it uploads the last commits
          command: [sh, /scripts/archive.sh, run]
          {{- with .options }}
          args: {{ toJson . }}
          {{- end }}
          {{- end }}
          env:
            {{- include "dqlitefs.podName" $ | nindent 12 }}
            - name: ARCHIVING_POD
              value: {{ $app.enabled | ternary (print $name "-0") "" | quote }}
            - name: DESTINATION
              value: {{ trimSuffix "/" .destination | quote }}
            - name: KEEP_DAYS
              value: "{{ with .keepDays }}{{ int . }}{{ end }}"
          {{- with .existingSecret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
          resources:
            {{- toYaml .resources | nindent 12 }}
          volumeMounts:
            - {name: shared, mountPath: /shared, mountPropagation: HostToContainer}
            - {name: data, mountPath: /var/lib/dqlitefs}
            - {name: program, mountPath: /dqlitefs, readOnly: true}
            - {name: scripts, mountPath: /scripts}
        {{- end }}
        {{- end }}
        {{- end }}
      containers:
        - name: app
          {{- if not $app.enabled }}
          {{- include "dqlitefs.image" . | nindent 10 }}
          command: [sleep, infinity]
          {{- else }}
          image: {{ quote $app.image }}
          imagePullPolicy: {{ $app.imagePullPolicy }}
          {{- if $single }}
          command:
            - /dqlitefs/ld.so
            - --library-path
            - /dqlitefs
            - /dqlitefs/dqlitefs
            - run
            - {{ clean $app.path | quote }}
            - --on-leader
            - --settle=0
            - --grace={{ int $app.graceSeconds }}
            {{- $health := $app.health | default dict }}
            {{- $check := $health.command }}
            {{- with $health.path }}
            {{- $check = splitList " " "/dqlitefs/ld.so --library-path /dqlitefs /dqlitefs/busybox wget -q -Y off -O /dev/null" }}
            {{- $check = append $check (printf "http://127.0.0.1:%d%s" (int $app.port) .) }}
            {{- end }}
            {{- if $check }}
            - {{ concat $init $check | toJson | print "--health=" | quote }}
            {{- range $key, $option := dict "intervalSeconds" "--health-interval" "timeoutSeconds" "--health-timeout" "retries" "--health-retries" "startPeriodSeconds" "--health-start-period" }}
            {{- if hasKey $health $key }}
            - {{ $option }}={{ get $health $key | int }}
            {{- end }}
            {{- end }}
            {{- end }}
            {{- with kindIs "invalid" $app.failoverAfter | ternary (empty $check | ternary 0 3) $app.failoverAfter }}
            - --failover-after={{ int . }}
            {{- end }}
            {{- prepend $command "--" | toYaml | nindent 12 }}
          {{- else if $command }}
          command:
            {{- toYaml $command | nindent 12 }}
          {{- end }}
          {{- range $key := list "args" "env" "envFrom" "startupProbe" "readinessProbe" "livenessProbe" }}
          {{- with get $app $key }}
          {{- if and $init (hasSuffix "Probe" $key) (dig "exec" "command" list .) }}
          {{- $_ := concat $init .exec.command | set .exec "command" }}
          {{- end }}
          {{- dict $key . | toYaml | nindent 10 }}
          {{- end }}
          {{- end }}
          {{- with $app.port }}
          ports:
            - {name: app, containerPort: {{ int . }}}
          {{- if not (or $single $app.readinessProbe) }}
          readinessProbe:
            tcpSocket: {port: app}
            periodSeconds: 2
          {{- end }}
          {{- if $drains }}
          # The Service still sends requests for a moment after the pod's deletion has begun.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          {{- end }}
          {{- end }}
          {{- end }}
          securityContext:
            {{- $ids := dict "runAsUser" (int $app.user) "runAsGroup" (include "dqlitefs.group" . | int) }}
            {{- if $init }}
            {{- /* dqlitefs-init drops SYS_ADMIN, and changes to app.user. */}}
            {{- $added := dig "capabilities" "add" list ($app.securityContext | default dict) }}
            {{- $added = list "SYS_ADMIN" "SETPCAP" "SETUID" "SETGID" "KILL" "CHOWN" "FOWNER" "DAC_OVERRIDE" | concat $added | uniq }}
            {{- $ids = dict "runAsUser" 0 "runAsGroup" 0 "capabilities" (dict "add" $added) }}
            {{- if $isRecent }}
            {{- $_ := set $ids "appArmorProfile" (dict "type" "Unconfined") }}
            {{- end }}
            {{- end }}
            {{- merge $ids (omit ($app.securityContext | default dict) "runAsUser" "runAsGroup") | toYaml | nindent 12 }}
          resources:
            {{- toYaml $app.resources | nindent 12 }}
          volumeMounts:
            - {name: app, mountPath: {{ clean $app.path | quote }}, mountPropagation: HostToContainer}
            - {name: program, mountPath: /dqlitefs, readOnly: true}
            {{- with $app.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- if include "dqlitefs.routes" . }}
        - name: route
          {{- include "dqlitefs.image" . | nindent 10 }}
          command: [dqlitefs, run, /shared/db, --on-leader, --settle=0, --, sh, /scripts/route.sh]
          env:
            {{- include "dqlitefs.podName" . | nindent 12 }}
            - name: SERVICE
              value: {{ quote $name }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [DAC_OVERRIDE] # the application may close its directory to other users
          resources:
            requests: {cpu: 10m, memory: 16Mi}
          volumeMounts:
            - {name: shared, mountPath: /shared, mountPropagation: HostToContainer}
            - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            - {name: scripts, mountPath: /scripts}
        {{- end }}
      volumes:
        - name: shared
          emptyDir: {medium: Memory} # holds only the mount point; see scripts/prepare.sh
        - name: app
          emptyDir: {}
        - name: program
          emptyDir: {}
        - name: scripts
          configMap:
            name: {{ $name }}-dqlitefs
        - name: secret
          secret:
            secretName: {{ .Values.dqlitefs.existingSecret | default (print $name "-dqlitefs") | quote }}
            defaultMode: 0400
        {{- if include "dqlitefs.routes" . }}
        - name: account # in the container `route` only
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap:
                  name: kube-root-ca.crt
              - downwardAPI:
                  items:
                    - path: namespace
                      fieldRef: {fieldPath: metadata.namespace}
        {{- end }}
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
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
            storage: {{ .Values.storage.size }}
