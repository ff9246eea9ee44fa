/* Lists the changes in an archive (archive.h), each with the entry to which a restore undoes it. */
#ifndef COMMANDS_BACKUP_CHANGES_H
#define COMMANDS_BACKUP_CHANGES_H

#include "backup/backup.h"
#include "inspect.h"

/* A commit, or a change of a name or an attribute. A transaction over several databases is one change for each. */
struct fsd_change {
	const struct wrep_description *d;
	uint32_t line;
	bool needs_line; /* a restore needs --line, because the archive has several */
	uint64_t index;
	uint64_t
		before; /* the entry with the state just before it; 0: the archive lacks that state */
	/* It was made between these times. Both are the writer's if the entry has one, and otherwise come from the archiver's
	 * marks. `earliest_ms` is 0 if it is unknown. */
	int64_t earliest_ms, latest_ms;
};

struct fsd_changes {
	/* The archive, the line, and the path or directory whose changes count. */
	struct fsd_restore_request request;
	struct fsd_moment since, until;		 /* both included; FSD_MOMENT_LAST: no limit */
	int (*show)(const struct fsd_change *c); /* an error ends the list */

	/* The results; zeros at first. */
	uint64_t count;
	int64_t end_ms; /* the archive's latest time */
};

/* Shows the changes of each line in the order of its log, and the oldest line first. Continues after a gap or a damaged file, at
 * the next base. Returns 0 if the list is complete, the error of `show`, or -errno after an error message. */
int fsd_changes_list(struct fsd_changes *c);

#endif
