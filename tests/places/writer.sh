#!/bin/sh
# An application: the sqlite3 shell inserts rows, one per transaction, by turns into wal.db and delete.db.
#
#   writer DIRECTORY FIRST
#
# It prints "MODE ID" after each commit that succeeded, and never uses an ID twice. Errors do not end it. It ends when
# the file `stop` exists in its working directory, and creates `stopped`.

directory=$1 id=$2
until [ -e stop ]; do
	for mode in wal delete; do
		set --
		for _ in 1 2 3; do
			id=$((id + 1))
			set -- "$@" "INSERT INTO rows VALUES($id, randomblob(3000))" ".print $mode $id"
		done
		sqlite3 -batch -bail -cmd '.timeout 60000' "file:$directory/$mode.db?mode=rw" "$@" || sleep 0.5
	done
	sleep 0.2
done
: >stopped
