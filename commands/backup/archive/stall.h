/* Ends a command of the archiver that hangs, but not one that is slow.
 *
 * A command makes progress while any of its processes reads or writes. After five minutes without that, all of them are killed.
 * Some progress cannot be seen, such as that in a container which the command only waits for. So a later command may be silent for
 * twice as long as any before it, and a slow one succeeds in the end. Killed commands count only until that success.
 * [one thread]
 */
#ifndef COMMANDS_BACKUP_ARCHIVE_STALL_H
#define COMMANDS_BACKUP_ARCHIVE_STALL_H

#include <stdint.h>
#include <sys/types.h>

/* Watches the commands of one kind, which run one after another. Private; zeros at first. */
struct fsd_stall {
	pid_t pid;
	uint64_t activity; /* changes with each read and write */
	uint64_t looked_ms, active_ms;
	uint64_t longest_ms, patience_ms; /* the longest silence so far; the limit for `pid` */
	uint64_t silent_ms, needed_ms;	  /* the longest of `pid`; of any successful command */
};

/* Call it regularly while the child `pid` runs. Kills that child and its descendants if they hang, and logs that, with `what` as
 * the subject. The caller still has to wait for the child. */
void fsd_stall_watch(struct fsd_stall *stall, pid_t pid, const char *what);

/* Call it when the work that a killed command would have to repeat is done. */
void fsd_stall_note_success(struct fsd_stall *stall);

#endif
