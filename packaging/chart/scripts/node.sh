#!/bin/sh
# Runs the node of a pod: node.sh [OPTIONS OF dqlitefs mount]
#
# An application's container keeps the mount with which it started. So when this node has mounted, it kills the processes
# that still have the dead mount of an earlier node at APP_PATH. The kubelet then restarts their container.
set -eu

# Prints the device number of the topmost dqlitefs mount: device MOUNTINFO PATH
device() {
	awk -v path="$2" '$5 == path && / - fuse\.dqlitefs / { found = $3 } END { print found }' "$1" 2>/dev/null
}

restart_application() {
	until dqlitefs wait /shared/db 2>/dev/null; do sleep 0.5; done
	live=$(device /proc/self/mountinfo /shared/db)
	for process in /proc/[0-9]*; do
		seen=$(device "$process/mountinfo" "$APP_PATH") || continue
		if [ -n "$seen" ] && [ "$seen" != "$live" ]; then
			echo "killing a process that has the previous mount pid=${process#/proc/}" >&2
			kill -KILL "${process#/proc/}" || true
		fi
	done
}

(restart_application &) # not a child of the daemon, which would never collect it
exec dqlitefs-node "$@"
