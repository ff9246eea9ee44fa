/* The lines of history in an archive: pure rules.
 *
 * Each cluster is a line. A restored or recovered cluster has a parent. It continues the parent if it took over the parent's last
 * entry, and the parent has shown no sign of life since. Otherwise the two lines fork.
 */
#ifndef COMMANDS_BACKUP_ARCHIVE_LINES_H
#define COMMANDS_BACKUP_ARCHIVE_LINES_H

#include "backup/archive/catalog.h"

struct fsd_line {
	uint32_t id;
	uint64_t end;		       /* the last entry that any name shows */
	uint64_t serial;	       /* of its last sign of life (stamp.h) */
	int64_t first_ms, last_ms;     /* the lowest and the highest time in its names */
	struct fsd_origin origin;      /* or zeros */
	bool is_presumed;	       /* an earlier release recorded no origin, so times tell it */
	const struct fsd_line *parent; /* NULL if the archive has none; there is no circle */
};

struct fsd_lines {
	struct fsd_line *all; /* the caller frees it, also after an error */
	size_t count;
};

/* Finds the lines of history in the catalog, and their parents. `now_ms` is the time of day: later times in the archive are
 * not believed. Returns 0 or -ENOMEM. */
int fsd_lines_find(const struct fsd_catalog *c, int64_t now_ms, struct fsd_lines *out);
/* Returns the line with this ID, or NULL. */
struct fsd_line *fsd_lines_get(const struct fsd_lines *lines, uint32_t id);

bool fsd_line_continues_parent(const struct fsd_line *line);
/* The number of other lines that `line` does not continue. A plain restore needs a line that has none. */
size_t fsd_line_rivals(const struct fsd_lines *lines, const struct fsd_line *line);
/* The line that had replaced all its rivals by the time `ms`: it began, with the parents that it continues, before that time and
 * after the last time of each rival. NULL if there is none. */
const struct fsd_line *fsd_lines_successor(const struct fsd_lines *lines, int64_t ms);

#define FSD_LINE_TEXT_SIZE 160
/* Describes a line's origin for people, as in "line 0a1b2c3d forks from 4e5f6a7b at log index 12". Returns `out`. */
const char *fsd_line_text(const struct fsd_line *line, char out[FSD_LINE_TEXT_SIZE]);

#endif
