/* Stamps are the small files of an archive. A stamp's name holds all of its values, so a listing is enough to read it, and no store
 * ever has to replace one. Times are in ms since 1970, by the clock of the archiving node. These functions do no I/O.
 *
 *   CLUSTER-INDEX-FROM-TO-RUN-SERIAL-idle.json
 *       An idle mark: the newest mark, when the files hold everything up to it. SERIAL grows even if the clock goes back.
 *   CLUSTER-INDEX-FROM-TO-RUN-NEXT-LEFT-REACHED-step.json
 *       The clock went from LEFT to REACHED without showing the times between, after that mark and before one of entry NEXT.
 *   CLUSTER-INDEX-PARENT-FORK-SERIAL-origin.json
 *       By entry INDEX, the cluster had taken over the state of PARENT at entry FORK. SERIAL was the parent's highest then.
 *       Without a known parent all are zero, except that INDEX is 1 if an earlier release began the line.
 *   CLUSTER-INDEX-NEXT-reset.json
 *       An archiver whose files ended at INDEX found entry NEXT in the store, which its cluster had not committed.
 *
 * Two stamps have their values inside:
 *
 *   CLUSTER-idle.json   {"mark": [INDEX, FROM, TO]}: the idle mark of an earlier release
 *   CLUSTER-gap         the first entry that the archiver missed; it has written no base since. It is not uploaded.
 */
#ifndef COMMANDS_BACKUP_ARCHIVE_STAMP_H
#define COMMANDS_BACKUP_ARCHIVE_STAMP_H

#include <stdint.h>
#include "base/origin.h"

#define FSD_ARCHIVED_NAME_SIZE 192
#define FSD_ARCHIVE_SENT ".sent"
#define FSD_VAGUE_MS \
	2000 /* marks that are so far apart leave a gap; the archiver looks each second */

/* At `from_ms` all entries up to `index` had been committed, and at `to_ms` no later one. `to_ms` is 0 if that is unknown. */
struct fsd_mark {
	uint64_t index;
	int64_t from_ms, to_ms;
	uint64_t run;	  /* grows with each step of the clock */
	uint64_t seen_ms; /* `to_ms` on the archiver's monotonic clock, or 0; in no name */
};

enum fsd_stamp_kind {
	FSD_STAMP_STEP,
	FSD_STAMP_RESET,
	FSD_STAMP_ORIGIN,
	FSD_STAMP_GAP,	/* of an earlier release: no index, and the file's time in `from_ms` */
	FSD_STAMP_SENT, /* has no name: it stands for an uploaded file that is out of reach */
	FSD_STAMP_OLD_IDLE,
	FSD_STAMP_IDLE,
};

struct fsd_stamp {
	uint32_t cluster, parent;
	enum fsd_stamp_kind kind;
	bool is_sent;
	bool is_lost; /* its values are inside, and its download failed */
	struct fsd_mark mark;
	uint64_t serial, fork, next;
	int64_t left_ms, reached_ms;
};

/* Writes the name of a stamp, without .sent. Returns `name`. */
const char *fsd_stamp_name(const struct fsd_stamp *s, char name[FSD_ARCHIVED_NAME_SIZE]);
/* Parses the name of a stamp, with or without .sent. False if `text` is no such name. */
bool fsd_stamp_parse(const char *text, struct fsd_stamp *out);

/* The values of an origin stamp. */
struct fsd_origin fsd_stamp_origin(const struct fsd_stamp *s);

/* Returns the idle mark that follows `previous`, which has the cluster and otherwise may be zeros. */
struct fsd_stamp fsd_stamp_idle(const struct fsd_stamp *previous, struct fsd_mark mark);

#define FSD_ELAPSED_UNKNOWN (INT64_MAX / 4)

/* Was the clock set between two readings that were at most `elapsed_ms` apart? Then this sets LEFT and REACHED of `step`. */
bool fsd_clock_has_stepped(int64_t first_ms, int64_t second_ms, int64_t elapsed_ms,
			   struct fsd_stamp *step);

#endif
