#!/bin/sh
# Archives to DESTINATION, or restores from there, in an image with rclone.
#
#   archive.sh run [OPTIONS OF dqlitefs archive]       idles unless POD_NAME is ARCHIVING_POD
#   archive.sh restore-if-empty                        runs on every pod, before its archiver and its application
#   archive.sh restore [OPTIONS OF dqlitefs restore]
# shellcheck disable=SC2016 # dqlitefs runs the commands in a shell
set -eu
dqlitefs="/dqlitefs/ld.so --library-path /dqlitefs /dqlitefs/dqlitefs"
export TMPDIR=/var/lib/dqlitefs/tmp # on the volume, which has more room than the container
export RCLONE_CONFIG="${RCLONE_CONFIG:-/dev/null}" # or rclone reports its absence at every call
# "store:" is the home directory on SFTP, but "store:/NAME" is in the root. A connection string can have more colons, in quotes.
case ${DESTINATION#?*:} in
'' | */ | *[\"\']*:) export DESTINATION_PREFIX="$DESTINATION" ;;
*) export DESTINATION_PREFIX="$DESTINATION/" ;;
esac
# rclone exits with 3 if the destination does not exist yet.
list='rclone lsf "$DESTINATION" || [ $? = 3 ]'
fetch='rclone copyto "$DESTINATION_PREFIX$1" "$2"'
mkdir -p $TMPDIR
case ${1:-} in
run)
	shift
	[ "$POD_NAME" = "$ARCHIVING_POD" ] || exec sleep 2147483647
	[ -z "$KEEP_DAYS" ] || set -- --keep "$KEEP_DAYS" --delete 'rclone deletefile "$DESTINATION_PREFIX$1"' "$@"
	exec $dqlitefs archive /shared/db /var/lib/dqlitefs/archive --command 'rclone copy "$1" "$DESTINATION"' --list "$list" "$@"
	;;
restore-if-empty)
	exec $dqlitefs restore /shared/db --if-empty --if-exists --progress --list "$list" --fetch "$fetch"
	;;
restore)
	shift
	if [ -n "$ARCHIVING_POD" ]; then
		echo "the application may be running: upgrade the release with app.enabled=false first" >&2
		exit 1
	fi
	exec $dqlitefs restore /shared/db --list "$list" --fetch "$fetch" "$@"
	;;
*)
	echo "usage: archive.sh run|restore-if-empty|restore [OPTIONS]" >&2
	exit 2
	;;
esac
