{{- define "dqlitefs.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "dqlitefs.labels" -}}
{{ include "dqlitefs.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The metadata of an object whose name is the release's plus a suffix. Takes (list $ SUFFIX). */}}
{{- define "dqlitefs.metadata" -}}
{{- $top := first . -}}
name: {{ print $top.Release.Name (last .) | quote }}
namespace: {{ $top.Release.Namespace | quote }}
labels:
  {{- include "dqlitefs.labels" $top | nindent 2 }}
{{- end }}

{{- define "dqlitefs.image" -}}
{{- with .Values.dqlitefs.image -}}
image: {{ printf "%s:%s" .repository (.tag | default $.Chart.AppVersion) | quote }}
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
{{- end }}

{{- define "dqlitefs.podName" -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
{{- end }}

{{- define "dqlitefs.group" -}}
{{ kindIs "invalid" .Values.app.group | ternary .Values.app.user .Values.app.group | int }}
{{- end }}

{{/* Not empty if the application runs on the leader only. */}}
{{- define "dqlitefs.single" -}}
{{ if and .Values.app.enabled (eq .Values.mode "single") }}true{{ end }}
{{- end }}

{{/* Not empty if the leader points the application's Service at its pod. */}}
{{- define "dqlitefs.routes" -}}
{{ if and (include "dqlitefs.single" .) .Values.app.port }}true{{ end }}
{{- end }}
