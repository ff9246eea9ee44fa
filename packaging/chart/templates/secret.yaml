{{- if not .Values.dqlitefs.existingSecret }}
{{- $previous := lookup "v1" "Secret" .Release.Namespace (print .Release.Name "-dqlitefs") }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "dqlitefs.metadata" (list . "-dqlitefs") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep # like the volumes; also when dqlitefs.existingSecret comes to name this Secret
data:
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $previous | quote }}
{{- end }}
