apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "dqlitefs.metadata" (list . "-dqlitefs") | nindent 2 }}
automountServiceAccountToken: false
{{- if eq .Values.mode "single" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "dqlitefs.metadata" (list . "-dqlitefs") | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [services]
    resourceNames: [{{ .Release.Name | quote }}]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "dqlitefs.metadata" (list . "-dqlitefs") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ .Release.Name }}-dqlitefs
subjects:
  - kind: ServiceAccount
    name: {{ .Release.Name }}-dqlitefs
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
