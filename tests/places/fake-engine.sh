#!/bin/sh
# Stands in for Docker's client and Compose, with one container, `app`, that runs the application of supervision.py.
# As with a real engine, the container has its own mount namespace, and a parent with its ID outside the caller's processes.
id=0123456789abcdef0123456789abcdef
project=$PWD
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
	[ "$1" = app ] || [ "$1" = "$id" ] || { echo '[]'; echo "Error: No such container: $1" >&2; exit 1; }
	is running
	read -r restart <policy
	printf '[{"Id": "%s", "Name": "/app", "HostConfig": {"RestartPolicy": {"Name": "%s"},' "$id" "$restart"
	printf '"Devices": [%s]}, "Image": "%s",' "$(cat devices 2>/dev/null)" "$(cat image 2>/dev/null)"
	printf '"Config": {"Labels": {%s}},' "$(cat labels)"
	printf '"Mounts": [{"Source": "%s", "Destination": "/data"}],' "$(cat source)"
	printf '"State": {"Status": "%s", "Pid": %s, "ExitCode": %s, "StartedAt": "%s"}}]' "$status" "$pid" "$code" "$started"
}

create() { echo always >policy && echo /var/lib/app >source && echo "$1" >labels && save created 0 0 0; }

# A plain `up` is missing: it would reuse a container without changing its labels.
compose() {
	[ "$1" != -p ] || shift 2
	while [ "$1" = -f ]; do
		[ -f "$2" ] || { echo "stat $2: no such file or directory" >&2; exit 1; }
		shift 2
	done
	case $* in
	version) ;;
	config) printf 'services:\n  app:\n    image: app\n' ;;
	'up --pull=never --help') ;;
	'up --no-start --no-build --force-recreate --pull=never' | 'up --no-start --force-recreate')
		[ "$3" = --no-build ] || rm -f no-image
		[ ! -e no-image ] || { echo 'No such image: app' >&2; exit 1; }
		stop
		create "$(printf '"com.docker.compose.%s": "%s", ' project app service app project.working_dir "$project" \
			project.config_files "$project/compose.yaml")\"com.docker.compose.oneoff\": \"False\""
		;;
	start) start ;;
	down) stop && : >labels ;;
	*) exit 1 ;;
	esac
}

case $1 in
create) create '' ;;
compose) shift && compose "$@" ;;
ps) ! grep -qs working_dir labels || echo "$id" ;;
container) echo >>looks && inspect "$3" ;;
update) echo "$3" >policy && ! rm fails-once 2>/dev/null ;; # as Podman does for a container that keeps crashing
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
