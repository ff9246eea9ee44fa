#!/bin/sh
# An application: Fossil serves /shared/db/wiki.fossil on port 8080, and creates a wiki page in it every few seconds.
# It prints "stored NAME" after each page that Fossil reported as created. Errors do not end it.

export HOME=/tmp USER=app FOSSIL_BACKOFFICE=off
trap 'exit 0' TERM
fossil server /shared/db --port 8080 >&2 &
while :; do
	page=$(hostname)-$(cat /proc/sys/kernel/random/uuid)
	# Fossil reads before it writes, so its first attempt on a follower fails and only requests leadership.
	for _ in 1 2 3 4; do
		if echo "$page" | fossil wiki create "$page" -R /shared/db/wiki.fossil >&2; then
			echo "stored $page"
			break
		fi
	done
	sleep $((2 + $(od -An -N1 -tu1 /dev/urandom) % 3))
done
