/* The archiver's look at the whole archive. It checks that the files are still there (ledger.h) and lead to the last archived entry,
 * counts the other lines of history (lines.h), and then removes the files that have expired (expiry.h). A child process does
 * that every few intervals and after each base, so that a slow store delays no commit's upload.
 *
 * The ages of the bases outlast a restart in the file CLUSTER-ages. If that is lost, they begin at zero.
 */
#ifndef COMMANDS_BACKUP_ARCHIVE_UPKEEP_H
#define COMMANDS_BACKUP_ARCHIVE_UPKEEP_H

#include <sys/types.h>
#include "backup/archive/expiry.h"
#include "backup/archive/stall.h"
#include "base/child.h"

#define FSD_RESET_TEXT \
	"the cluster's machines were reset or copied, so the archive holds two histories: archive to a new directory and a new place"

#define FSD_DAMAGED_TEXT "files are missing or damaged, so the last commits cannot be restored"

#define FSD_UNCHECKED_TEXT "cannot check the archive's files: see its disk, or the --list command"

#define FSD_OTHER_LINES_TEXT \
	"another cluster has archived to the same place, so a restore needs --line: give each cluster its own place; see 'dqlitefs restore --spans'"

struct fsd_upkeep {
	const char *data; /* of the node */
	const char *dir;  /* the archiver's; absolute */
	int dir_fd;
	bool is_uploaded;	   /* the directory is only a spool */
	const char *list, *delete; /* the commands of the remote; or NULL */
	uint64_t every_ms;
	uint64_t keep_ms;     /* 0: forever */
	uint64_t spared_last; /* as in omissions.h; the caller may change it between turns */
	bool omits_files;     /* the newest base does; likewise */
	unsigned rivals;      /* out: fsd_line_rivals() at the last look */
	bool is_reset;	      /* out: the place has a second history of this line */
	bool is_damaged; /* out: the last archived entry cannot be restored; the caller may set it too */
	bool has_hole;	   /* out: lost files interrupt the history */
	bool is_unchecked; /* out: the last two looks could not list or examine the files */

	/* private; zeros at first */
	uint32_t cluster;
	struct fsd_ages ages;
	uint64_t aged_ms, save_ms, begun_ms, due_ms;
	struct fsd_child child;
	struct fsd_stall stall;
	struct fsd_findings *findings; /* shared with the child */
	/* The times of three bases: the newest, the newest when the child began, and one that was not enough to restore. */
	int64_t base_ms, looked_base_ms, failed_base_ms;
	bool has_failed, was_blind; /* the last look has failed; it could not examine the files */
};

/* Ages the bases, takes the result of the child that checks and expires the archive, and starts the next one when it is due.
 * Call it regularly, with the newest base. `written` is the last entry that the files should restore, or 0 after a gap.
 * Before the first upload, there may be no place to list. Does not wait, and logs its errors. */
void fsd_upkeep_turn(struct fsd_upkeep *u, const struct fsd_archived *base, uint64_t written,
		     bool may_list);
/* Has a look that began after `base` was written found the archive damaged? */
bool fsd_upkeep_needs_base(const struct fsd_upkeep *u, const struct fsd_archived *base);
/* The age of the base of the last turn, or 0. */
uint64_t fsd_upkeep_base_age_ms(const struct fsd_upkeep *u);
/* Ends the child, and saves the ages. */
void fsd_upkeep_stop(struct fsd_upkeep *u);

#endif
