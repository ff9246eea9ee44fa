{{/* Fails with every mistake that values.schema.json cannot explain. */}}
{{- define "dqlitefs.check" -}}
{{- $app := .Values.app }}
{{- $path := $app.path | default "" | clean }}
{{- $errors := list }}

{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" .Release.Name) }}
  {{- $errors = append $errors "The release name becomes a host name: start it with a letter, and use at most 52 letters, digits and hyphens." }}
{{- end }}
{{- if not $app.image }}
  {{- $errors = append $errors "app.image is missing: set it to the application's image." }}
{{- end }}
{{- if not (regexMatch `^/[^\s\\]+$` $path) }}
  {{- $errors = append $errors "app.path must be the directory of the application's databases, such as /data: an absolute path without blanks." }}
{{- else if regexMatch "^/(dqlitefs|proc|sys|dev)(/|$)" $path }}
  {{- $errors = append $errors (printf "app.path cannot be %s, which the container needs: choose another directory." $path) }}
{{- else if regexMatch `\.(db3?|sqlite3?)$` $path }}
  {{- $errors = append $errors (printf "app.path names a database: set it to the directory, %s." (dir $path)) }}
{{- end }}
{{- range $app.volumeMounts }}
  {{- if eq (.mountPath | default "" | clean) $path }}
    {{- $errors = append $errors (printf "app.volumeMounts has %s, which would hide the replicated files: remove it." .mountPath) }}
  {{- end }}
{{- end }}
{{- if kindIs "invalid" $app.user }}
  {{- $errors = append $errors "app.user is missing: set it to the numeric user ID that runs the application." }}
{{- else if and (eq .Values.mode "all") (eq (int $app.user) 0) }}
  {{- $errors = append $errors "app.user cannot be 0 with mode all, because root could create a local database while the node restarts: choose another user." }}
{{- end }}
{{- if has (int $app.port) (list 7000 7080) }}
  {{- $errors = append $errors "app.port cannot be 7000 or 7080, which the node uses: let the application listen on another port." }}
{{- end }}
{{- if and (not $app.port) (or .Values.service.port (ne .Values.service.type "ClusterIP")) }}
  {{- $errors = append $errors "app.port is missing, and the Service needs it: set it to the port on which the application listens." }}
{{- end }}

{{- if eq .Values.mode "single" }}
  {{- if not $app.command }}
    {{- $errors = append $errors "app.command is missing, and mode single needs it: set it to the image's ENTRYPOINT and CMD, which `docker image inspect` prints." }}
  {{- end }}
  {{- range list "startupProbe" "readinessProbe" "livenessProbe" }}
    {{- if get $app . }}
      {{- $errors = append $errors (printf "app.%s would fail on the pods that stand by with mode single: use app.health instead." .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $health := $app.health | default dict }}
{{- if and (eq .Values.mode "all") (or $health.path $health.command $app.failoverAfter) }}
  {{- $errors = append $errors "app.health and app.failoverAfter are for mode single: use app.livenessProbe with mode all." }}
{{- else if and $health.path $health.command }}
  {{- $errors = append $errors "app.health has both a path and a command: remove one." }}
{{- else if and $health.path (not $app.port) }}
  {{- $errors = append $errors "app.port is missing, and app.health.path needs it: set it to the port on which the application listens." }}
{{- end }}
{{- if and $app.init (not $app.command) (eq .Values.mode "all") }}
  {{- $errors = append $errors "app.command is missing, and app.init needs it: set it to the image's ENTRYPOINT and CMD, such as [/init]." }}
{{- end }}
{{- if and $app.init ($app.securityContext | default dict).runAsNonRoot }}
  {{- $errors = append $errors "app.init starts the container as root, and then changes to app.user: remove app.securityContext.runAsNonRoot." }}
{{- end }}

{{- /* `dqlitefs mount` accepts abbreviations. */}}
{{- range .Values.dqlitefs.options }}
  {{- if contains (regexFind "^[^=]*" . | print " ") " --data --listen --advertise --join --http --secret --tls --mode --follow-writer --protect" }}
    {{- $errors = append $errors (printf "dqlitefs.options has %s, which the chart decides: remove it." .) }}
  {{- end }}
{{- end }}

{{- if .Values.archive.enabled }}
  {{- if not .Values.archive.image }}
    {{- $errors = append $errors "archive.image is missing: set it to an image with rclone and sh." }}
  {{- end }}
  {{- if not (regexMatch "^[^/]*:" (.Values.archive.destination | default "")) }}
    {{- $errors = append $errors "archive.destination must name a remote of rclone, such as store:bucket/app. A local path would be lost with the container." }}
  {{- end }}
{{- else if .Values.archive.destination }}
  {{- $errors = append $errors "archive.destination is set, but nothing would be archived: set archive.enabled to true, or remove the destination." }}
{{- end }}

{{- if $errors }}
  {{- fail (printf "\n\n- %s" (join "\n- " $errors)) }}
{{- end }}
{{- end }}
