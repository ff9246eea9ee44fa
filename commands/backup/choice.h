/* Chooses what a restore returns: a line, an entry, and the base to begin with. Pure rules.
 *
 * The result is exactly the wanted state, or a refusal that names the cause and the options that would work.
 */
#ifndef COMMANDS_BACKUP_CHOICE_H
#define COMMANDS_BACKUP_CHOICE_H

#include "backup/archive/lines.h"
#include "backup/archive/times.h"
#include "backup/backup.h"

struct fsd_choice {
	const struct fsd_catalog *catalog;
	const struct fsd_lines *lines;
	const struct fsd_line *fallback; /* is taken if no line continues all others; or NULL */

	/* The results. The catalog has the parts of the log from the base up to the entry. */
	const struct fsd_line *line;
	const struct fsd_archived *base;
	uint64_t index;
	char refusal[512];
};

/* Chooses the base and the last entry that restore `moment`. Returns 0; -ENOENT with a refusal; or, with an empty one,
 * -ENOMEM or the reader's error. */
int fsd_choose(struct fsd_choice *c, const struct fsd_moment *moment,
	       const struct fsd_part_reader *reader);

/* Like fsd_choose(), from a given base up to entry `index`, or with 0 up to the end of the base's line. */
int fsd_choose_from(struct fsd_choice *c, const struct fsd_archived *base, uint64_t index);

#endif
