#!/bin/sh
# Prepares the volumes of a pod, before its node starts. Both steps run again if all processes of the pod have died.
#
#   prepare.sh volumes    makes the node's mount point /shared/db, and copies the programs to /dqlitefs
#   prepare.sh bind       makes the node's mount appear in /app too, the volume that the application has at its own path
#
# No container can start with a dead mount as a volume. So the node does not mount on /app itself, and the step that
# removes a dead mount has a container without that volume.
set -eu

case $1 in
volumes)
	! grep -q ' /shared/db fuse\.dqlitefs ' /proc/mounts || umount -l /shared/db
	[ -d /shared/db ] || mkdir -m 555 /shared/db
	# With its libraries and their loader, a program runs in any image. This variable makes the loader list them.
	for file in $({ LD_TRACE_LOADED_OBJECTS=1 dqlitefs; LD_TRACE_LOADED_OBJECTS=1 /bin/true; } | grep -o '/[^ ]*'); do
		case $file in
		*/ld-* | */ld64.*) cp "$file" /dqlitefs/ld.so ;;
		*) cp "$file" /dqlitefs ;;
		esac
	done
	cp /usr/sbin/dqlitefs* /bin/busybox /dqlitefs
	;;
bind)
	# /shared is a tmpfs, so the kubelet removes this mount with the pod.
	[ "$(stat -c %d:%i /shared/db)" = "$(stat -c %d:%i /app)" ] || mount --bind /shared/db /app
	;;
esac
