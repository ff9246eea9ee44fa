/* What an archive gets from the daemon beside it: the log as it grows, and all files as a base to apply it to. For
 * commands: there is no struct wrep. One thread at a time for each feed.
 */
#ifndef WALREPL_FEED_H
#define WALREPL_FEED_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include "raftlog.h"

struct wrep_feed;

/* `fd`, a connection on which wrep_serve() answers, is the feed's from now on. NULL: out of memory. */
struct wrep_feed *wrep_feed_new(int fd);
void wrep_feed_free(struct wrep_feed *f); /* NULL: nothing */

/* All below return 0, or -errno: the feed is of no use any more, but after -ENOENT and -EINPROGRESS. */

/* After -EAGAIN: what the daemon said, or "". */
const char *wrep_feed_refusal(const struct wrep_feed *f);
/* Did it say that the node has not caught up? Then it has kept no log for the attempt. */
bool wrep_feed_came_too_early(const struct wrep_feed *f);

/* ---- the log ------------------------------------------------------------------------------------ */

struct wrep_feed_log {
	uint64_t next; /* what was committed in front of that is in `entries`; go on there */
	uint64_t committed;
	/* In ms since 1970: then nothing behind `committed` was, and then all up to it. */
	int64_t before_ms, after_ms;
	const uint8_t *entries; /* good until the next call: wrep_feed_entry() */
	size_t bytes;
};

/* What was committed from entry `first` on, or the beginning of it. Waits for up to `wait_ms` for something to come, and
 * if that is not 0 for a tenth of a second at least. -ENOENT: the log has let go of it. */
int wrep_feed_log(struct wrep_feed *f, uint64_t first, unsigned wait_ms, struct wrep_feed_log *out);

/* The entry that stands at `*at`, which moves on. 1; 0: it was the last; -EBADMSG. */
int wrep_feed_entry(const uint8_t *entries, size_t bytes, size_t *at, struct rlog_kept *out);

/* ---- a base ------------------------------------------------------------------------------------- */

/* A file that the daemon could not repair. The base has its name, but no content, or only a part that fails its checksum. */
struct wrep_feed_omission {
	uint64_t id;
	const char *path; /* good until the feed is freed */
};

/* Files that make a data directory. None of them is as of one moment: it takes the log from behind `index` up to `until`,
 * at least, to make them what they were then. */
struct wrep_feed_base {
	uint64_t index, term;
	/* These are known at the end. The feed owns the array. */
	uint64_t until;
	const struct wrep_feed_omission *omitted;
	size_t omitted_count;
};

/* Call it before wrep_feed_begin() if the base is applied at once, on this machine. The daemon then also serves it while a
 * database lags behind a reader, and the caller adds DATA/.dqlitefs/backlog-* to it right after the beginning. The base lacks each
 * file for which `skips` holds, as if it were omitted; `skips` may be NULL. It must not hold for a directory above a file
 * that it keeps, nor for that file's side names. */
void wrep_feed_for_copy(struct wrep_feed *f, bool (*skips)(void *ctx, const char *path), void *ctx);

/* Until the feed is freed the log lets go of nothing behind out->index. -EAGAIN: not now. */
int wrep_feed_begin(struct wrep_feed *f, uint64_t cluster_id, struct wrep_feed_base *out);

struct wrep_feed_item {
	const char *path; /* good until the next call */
	struct stat st;	  /* type, mode, owner, size, time */
};

/* 1: the next file, or directory; a directory comes before what is in it; 0: it was the last. -EAGAIN: the daemon
 * refuses now: begin again. -EINPROGRESS: the daemon repairs that file: repeat the call after a pause. */
int wrep_feed_next(struct wrep_feed *f, struct wrep_feed_item *out);
/* The next bytes of that file, good until the next call: st_size of them, in all. Fails as wrep_feed_next(). */
int wrep_feed_read(struct wrep_feed *f, const void **bytes, size_t *len);
/* Call it after the last item and the last wrep_feed_log(). 1: `*out` is a manifest without the skipped files, which replaces the
 * first one, and is much cheaper to apply. 0: none was skipped, or the entries need them. -ENOMEM. */
int wrep_feed_narrow(struct wrep_feed *f, struct wrep_feed_item *out);
/* Would a base still omit the file `id`? 1, also during its repair; 0: it is sound, or removed; -errno. */
int wrep_feed_would_omit(struct wrep_feed *f, uint64_t id);

struct wrep;

/* As wrep_close(), for the node that has applied a log to a base, and never starts again. It takes no snapshot, so it syncs no file. */
void wrep_feed_node_close(struct wrep *w);

/* Among them: what rlog_compose() takes for the payload. */
#define WREP_FEED_MANIFEST ".dqlitefs/manifest"

#endif
