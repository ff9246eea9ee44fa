#!/bin/sh
# Points the Service SERVICE at the pod POD_NAME. It runs on the leader only, until it is stopped.
#
# The selector names one pod, so a previous leader has nothing to undo. The request is repeated, because that of a previous
# leader may arrive late.
set -eu
account=/var/run/secrets/kubernetes.io/serviceaccount
body="{\"spec\": {\"selector\": {\"statefulset.kubernetes.io/pod-name\": \"$POD_NAME\"}}}"
case $KUBERNETES_SERVICE_HOST in
*:*) host="[$KUBERNETES_SERVICE_HOST]" ;;
*) host=$KUBERNETES_SERVICE_HOST ;;
esac

request() {
	printf '%s\r\n' "PATCH /api/v1/namespaces/$(cat $account/namespace)/services/$SERVICE HTTP/1.0" \
		"Host: kubernetes.default.svc" "Authorization: Bearer $(cat $account/token)" \
		"Content-Type: application/merge-patch+json" "Content-Length: ${#body}" ""
	printf %s "$body"
}

previous=
while :; do
	answer=$(request | timeout 10 openssl s_client -quiet -verify_quiet -verify_return_error -CAfile $account/ca.crt \
		-verify_hostname kubernetes.default.svc -connect "$host:$KUBERNETES_SERVICE_PORT" 2>&1) || true
	case $answer in
	*HTTP/1.?\ 200*) outcome="the Service $SERVICE leads to this pod" pause=2 ;;
	*) outcome="cannot point the Service $SERVICE at this pod: $(echo "${answer:-no answer}" | tail -n 1)" pause=1 ;;
	esac
	[ "$outcome" = "$previous" ] || echo "$outcome"
	previous=$outcome
	sleep $pause
done
