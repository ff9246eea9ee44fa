#!/bin/sh
# Stands in for Docker's client, with one container, `app`, that runs the application of supervision.py.
# As with a real engine, the container has its own mount namespace, and a parent with its ID outside the caller's processes.
id=0123456789abcdef0123456789abcdef
[ -d /srv/engine ] || mkdir /srv/engine
cd /srv/engine || exit
[ ! -e down ] || { echo 'Cannot connect to the Docker daemon: no such file or directory' >&2; exit 1; }

save() { echo "$@" >state.new && mv state.new state; }

is() {
	read -r status pid code started <state
	[ "$status" = "$1" ]
}

start() {
	is running || systemd-run --quiet "$0" shim "$id"
	until is running; do sleep 0.05; done
}

stop() {
	is running || return 0
	echo "$started" >>stops
	kill "$pid"
	until is exited; do sleep 0.05; done
}

inspect() {
	[ "$1" = app ] || { echo '[]'; echo "Error: No such container: $1" >&2; exit 1; }
	is running
	read -r restart <policy
	printf '[{"Id": "%s", "Name": "/app", "HostConfig": {"RestartPolicy": {"Name": "%s"}},' "$id" "$restart"
	printf '"State": {"Status": "%s", "Pid": %s, "ExitCode": %s, "StartedAt": "%s"}}]' "$status" "$pid" "$code" "$started"
}

case $1 in
create) echo always >policy && save created 0 0 0 ;;
container) inspect "$3" ;;
update) echo "$3" >policy ;;
events) grep -sx "$7" stops || true ;; # --since
start) start ;;
stop) stop ;;
restart) stop && start ;;
shim)
	unshare --mount "$0" init $$
	save exited 0 $? $$
	;;
init) save running $$ 0 "$2" && exec sh /srv/beats/app.sh /var/lib/app ;;
*) exit 1 ;;
esac
