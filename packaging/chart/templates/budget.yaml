apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "dqlitefs.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "dqlitefs.selector" . | nindent 6 }}
