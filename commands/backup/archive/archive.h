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
 * known of the time between two marks. After a step of the clock, a fourth number tells its RUN.
 *
 * stamp.h describes the other files. They tell how long the last state has lasted, whether the newest files are lost, when the
 * clock was set, and where the cluster came from.
 */
#ifndef COMMANDS_ARCHIVE_H
#define COMMANDS_ARCHIVE_H

#include <jansson.h>
#include <stddef.h>
#include <stdint.h>
#include "backup/archive/stamp.h"
#include "raftlog.h"

#define FSD_ARCHIVE_PART ".part"

struct fsd_archived {
	uint32_t cluster;
	bool is_base, is_sent;
	uint64_t first, last; /* of a base INDEX and UNTIL */
	uint32_t last_hash;   /* of the log */
	int64_t at_ms;	      /* since 1970 */
};

/* The hashes in the names of an archive's files: the first function returns the field CLUSTER, and the second the field
 * HASH. */
uint32_t fsd_archive_cluster(uint64_t cluster_id);
uint32_t fsd_archive_hash(const struct rlog_kept *entry);
/* Writes the name of an archived file, without .sent. Returns `name`. */
const char *fsd_archived_name(const struct fsd_archived *a, char name[FSD_ARCHIVED_NAME_SIZE]);
/* Parses the name of an archived file, with or without .sent. False if `text` is no such name. */
bool fsd_archived_parse(const char *text, struct fsd_archived *out);

/* The files of a directory, in the order of their last entries; malloc'd. 0 or -errno. */
int fsd_archive_list(int dir_fd, struct fsd_archived **out, size_t *count);
/* Adds a file to an array that is empty, or that only these two functions have filled. 0 or -ENOMEM. */
int fsd_archive_append(struct fsd_archived **all, size_t *count, const struct fsd_archived *file);
/* Orders archived files by their last entries, for qsort(). Only files with the same name are equal. */
int fsd_archived_compare(const void *left, const void *right);

/* Begins a file; only a->is_base matters yet. Returns a descriptor, or -errno. */
int fsd_archive_begin(int dir_fd, const struct fsd_archived *a);
/* Closes the file of fsd_archive_begin(), and gives it its name. If `result` is an error, it removes the file instead. 0 or
 * -errno. */
int fsd_archive_end(int dir_fd, const struct fsd_archived *a, int fd, int result);

/* ---- a part of the log --------------------------------------------------------------------------- */

struct fsd_log_part {
	uint8_t *entries;
	size_t bytes, room;
	struct fsd_mark *marks; /* by index */
	size_t mark_count, mark_room;
};

int fsd_log_part_write(int dir_fd, const struct fsd_archived *a, const struct fsd_log_part *part);
/* Reads a part of the log, and checks all of it. `part` is empty, or that of another call. 0, or -errno after an error
 * message. */
int fsd_log_part_read(int dir_fd, const struct fsd_archived *a, struct fsd_log_part *part);
/* Append a copy of a mark, and return 0 or -ENOMEM. A mark of the same run as the last one, and no later index, only extends
 * that. */
int fsd_log_part_add_mark(struct fsd_log_part *part, const struct fsd_mark *mark);
int fsd_log_part_add_entries(struct fsd_log_part *part, const uint8_t *entries, size_t bytes);
/* Appends a mark whatever its index. 0 or -ENOMEM. */
int fsd_log_part_append_mark(struct fsd_log_part *part, const struct fsd_mark *mark);
/* Returns one mark for entry `index`, from those of the last run that have that index or a later one. No entry may follow `index`.
 * Its times are 0 if there is no such mark. */
struct fsd_mark fsd_log_part_last_state(const struct fsd_log_part *part, uint64_t index);
void fsd_log_part_clear(struct fsd_log_part *part);

/* ---- small files --------------------------------------------------------------------------------- */

/* Creates or replaces a file. 0 or -errno. */
int fsd_archive_write_json(int dir_fd, const char *name, const json_t *json, bool is_durable);
/* Returns a new value, or NULL if the file cannot be read. */
json_t *fsd_archive_read_json(int dir_fd, const char *name);

/* Writes a stamp into the archive. An idle mark is not synced, because an older one is true as well. 0 or -errno. */
int fsd_stamp_write(int dir_fd, const struct fsd_stamp *stamp);
/* Completes a stamp whose values are inside its file. False if that cannot be read. */
bool fsd_stamp_read(int dir_fd, struct fsd_stamp *stamp);
/* When a stamp was seen, on the monotonic clock: the `seen_ms` in its file. 0 unless it is of this machine since its last
 * boot. */
uint64_t fsd_stamp_seen_ms(int dir_fd, const struct fsd_stamp *stamp);
/* The index in the gap stamp of that cluster; 0 if there is no such stamp, or it has none. */
uint64_t fsd_stamp_gap_index(int dir_fd, uint32_t cluster);
/* Removes a stamp from the archive, and ignores errors. */
void fsd_stamp_remove(int dir_fd, const struct fsd_stamp *stamp);

/* ---- times --------------------------------------------------------------------------------------- */

#define FSD_TIME_SIZE 40
int64_t fsd_time_now_ms(void); /* since 1970 */
/* Formats milliseconds since 1970 as 2026-12-23T21:04:05.678Z. Returns `out`. */
const char *fsd_time_text(int64_t ms, char out[FSD_TIME_SIZE]);

#endif
