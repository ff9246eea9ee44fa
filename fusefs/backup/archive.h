/* An archive: a directory of files that `dqlitefs archive` writes and `dqlitefs restore` reads.
 *
 *   CLUSTER-base-INDEX-UNTIL-TIME.tar.zst      all files; the entries after INDEX, at least up to UNTIL, complete them
 *   CLUSTER-log-FIRST-LAST-HASH-TIME.tar.zst   entries of the Raft log; LAST had been committed at TIME
 *
 * HASH is that of entry LAST, so an archiver that continues can tell whether the log is still the same. CLUSTER is a hash of the
 * cluster ID, which changes with `dqlitefs recover`. A file gets such a name when it is complete and durable. After its upload
 * (remote.h) it is empty, and its name ends in .sent.
 *
 * tar.h describes the files. In a part of the log, wrep_feed_entry() reads the member "entries", and the list has "marks":
 * [INDEX, FROM, TO], in ms since 1970. At FROM all entries up to INDEX had been committed, and at TO no later one. Nothing is
 * known of the time between two marks.
 *
 *   CLUSTER-idle.json   {"mark": [INDEX, FROM, TO]}: the newest mark, when the files above hold everything up to it
 *
 * It is replaced while nothing is committed, and so tells how long the last state has lasted. It also shows when the newest files
 * are lost. An archive is whole without it.
 *
 *   CLUSTER-gap   empty; entries were missed, and no base has been written since. It is not uploaded.
 */
#ifndef FUSEFS_ARCHIVE_H
#define FUSEFS_ARCHIVE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "raftlog.h"

#define FSD_ARCHIVED_NAME_SIZE 128
#define FSD_ARCHIVE_PART ".part"
#define FSD_ARCHIVE_SENT ".sent"

struct fsd_archived {
	uint32_t cluster;
	bool is_base, is_sent;
	uint64_t first, last; /* of a base INDEX and UNTIL */
	uint32_t last_hash;   /* of the log */
	int64_t at_ms;	      /* since 1970 */
};

/* CLUSTER and HASH of the names. */
uint32_t fsd_archive_cluster(uint64_t cluster_id);
uint32_t fsd_archive_hash(const struct rlog_kept *entry);
/* Without .sent. Returns `name`. */
const char *fsd_archived_name(const struct fsd_archived *a, char name[FSD_ARCHIVED_NAME_SIZE]);
/* The reverse, also with .sent. False if `text` is no such name. */
bool fsd_archived_parse(const char *text, struct fsd_archived *out);

/* The files of a directory, in the order of their last entries; malloc'd. 0 or -errno. */
int fsd_archive_list(int dir_fd, struct fsd_archived **out, size_t *count);
/* Adds a file to an array that is empty, or that only these two functions have filled. 0 or -ENOMEM. */
int fsd_archive_append(struct fsd_archived **all, size_t *count, const struct fsd_archived *file);
/* Puts files into that order. */
void fsd_archive_sort(struct fsd_archived *files, size_t count);
/* Reduces a sorted array to the cluster's files that no moment from `since_ms` on needs, and returns their number. The bases
 * come first, so that an interrupted removal leaves no base without its log. */
size_t fsd_archive_expired(struct fsd_archived *all, size_t count, uint32_t cluster,
			   int64_t since_ms);
/* Removes those files from a directory. Errors are ignored. */
void fsd_archive_remove_old(int dir_fd, uint32_t cluster, int64_t since_ms);

/* Creates or removes the cluster's gap mark. It is durable with the next file of the archive. 0 or -errno. */
int fsd_archive_set_gap(int dir_fd, uint32_t cluster, bool has_gap);
bool fsd_archive_has_gap(int dir_fd, uint32_t cluster);
/* Was the mark set at `since_ms` or later? An older one can outlive its gap, after a crash or in a copy of the directory. */
bool fsd_archive_has_gap_since(int dir_fd, uint32_t cluster, int64_t since_ms);

/* Begins a file; only a->is_base matters yet. Returns a descriptor, or -errno. */
int fsd_archive_begin(int dir_fd, const struct fsd_archived *a);
/* Closes it, and gives it its name. If `result` is an error, it removes the file instead. 0 or -errno. */
int fsd_archive_end(int dir_fd, const struct fsd_archived *a, int fd, int result);

/* ---- a part of the log --------------------------------------------------------------------------- */

struct fsd_mark {
	uint64_t index;
	int64_t from_ms, to_ms;
};

struct fsd_log_part {
	uint8_t *entries;
	size_t bytes, room;
	struct fsd_mark *marks; /* by index */
	size_t mark_count, mark_room;
};

int fsd_log_part_write(int dir_fd, const struct fsd_archived *a, const struct fsd_log_part *part);
/* Checks all of it. 0 or -errno, after a line. `part` is empty, or that of another call. */
int fsd_log_part_read(int dir_fd, const struct fsd_archived *a, struct fsd_log_part *part);
/* Both append a copy, and return 0 or -ENOMEM. A mark that has no later index than the last one only extends that in time. */
int fsd_log_part_add_mark(struct fsd_log_part *part, const struct fsd_mark *mark);
int fsd_log_part_add_entries(struct fsd_log_part *part, const uint8_t *entries, size_t bytes);
void fsd_log_part_clear(struct fsd_log_part *part);

/* Returns `name`. */
const char *fsd_idle_mark_name(uint32_t cluster, char name[FSD_ARCHIVED_NAME_SIZE]);
/* Replace the idle mark of `cluster`. It is not synced: an older one is true as well. 0 or -errno. */
int fsd_idle_mark_write(int dir_fd, uint32_t cluster, const struct fsd_mark *mark);
/* False: there is none, or it cannot be read. */
bool fsd_idle_mark_read(int dir_fd, uint32_t cluster, struct fsd_mark *mark);

/* ---- times --------------------------------------------------------------------------------------- */

#define FSD_TIME_SIZE 40
int64_t fsd_time_now_ms(void); /* since 1970 */
/* 2026-12-23T21:04:05.678Z. Returns `out`. */
const char *fsd_time_text(int64_t ms, char out[FSD_TIME_SIZE]);

#endif
