# Gives each pod a stable name, whatever its IP address is.
apiVersion: v1
kind: Service
metadata:
  {{- include "dqlitefs.metadata" (list . "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the nodes must find each other before they are ready
  selector:
    {{- include "dqlitefs.selector" . | nindent 4 }}
  ports:
    - name: raft
      port: 7000
    - name: metrics
      port: 7080
{{- if .Values.app.port }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "dqlitefs.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if eq .Values.mode "single" }}
  # The leader sets the selector. No other pod could serve, so a failing archiver must not take this one away.
  publishNotReadyAddresses: true
  {{- else }}
  selector:
    {{- include "dqlitefs.selector" . | nindent 4 }}
  {{- end }}
  ports:
    - name: app
      port: {{ .Values.service.port | default .Values.app.port | int }}
      targetPort: {{ int .Values.app.port }}
{{- end }}
