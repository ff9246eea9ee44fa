apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "dqlitefs.metadata" (list . "-dqlitefs") | nindent 2 }}
data:
  {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
