/* The log on disk: segments of chained records, and the term and vote.
 *
 * Private to raftlog. One thread (the loop, or the simulator) owns a `struct rlog_log`, and nothing here locks. Nothing
 * waits for a write of entries either: the owner takes a prepared write with rlog_log_write_begin(), performs it, and
 * reports the result. It may start and remove segments in the same way. Opening, restarting the log, and storing the term and
 * vote are synchronous. All go through a `struct rlog_disk`, so that tests can make every call fail or lose what was not synced.
 */
#ifndef RAFTLOG_LOG_LOG_H
#define RAFTLOG_LOG_LOG_H

#include <errno.h>
#include <sys/uio.h>
#include "base/record.h"
#include "log/disk.h"
#include "log/segment.h"
#include "log/snapshot.h"

struct rlog_log;

/* ---- creating, opening and closing ---- */

struct rlog_log_options {
	uint64_t cluster_id, node_id; /* stand in every segment's header and must match on open */
	size_t segment_bytes;	      /* 0: the default, 8 MiB */
	size_t cache_bytes;	      /* payloads kept in memory, 0: the default, 32 MiB */
	bool owner_removes;	      /* see rlog_log_removal_begin() */
	unsigned format_reads;	      /* the level that this node reads; 0: RLOG_FORMAT_LEVEL */
	unsigned format_needed;	      /* the level of a new log, if above RLOG_FORMAT_OLDEST */
	bool is_for_node; /* a log below RLOG_FORMAT_OLDEST fails to open, with -ENOEXEC */
	void (*log)(void *ctx, char level, const char *line);
	void *ctx;
};

/* Creates the files of a log in an empty directory. With `first`, the log has that durable entry 1 and its term; else
 * it is empty, in term 0. */
int rlog_log_create(struct rlog_disk *d, const struct rlog_log_options *opt,
		    const struct rlog_record *first, char errmsg[RLOG_ERRMSG_SIZE]);

struct rlog_log_begin {
	uint64_t first_index, term, voted_for;
};

/* Creates the files of an empty log that begins at another index. Unless that is 1, store a snapshot that ends right
 * before it, or at it, before opening the log. */
int rlog_log_create_at(struct rlog_disk *d, const struct rlog_log_options *opt,
		       const struct rlog_log_begin *begin, char errmsg[RLOG_ERRMSG_SIZE]);

/* Open and check everything. A torn tail is dropped (and made durable as dropped) only when it
 * belongs to the last write batch; damage anywhere else is -EBADMSG with the file and the offset in
 * `errmsg`. On a full disk, the log may open stalled: see rlog_log_is_stalled(). */
int rlog_log_open(struct rlog_log **out, struct rlog_disk *d, const struct rlog_log_options *opt,
		  char errmsg[RLOG_ERRMSG_SIZE]);
void rlog_log_close(struct rlog_log *l);

/* Performs all due writes, for a caller without a loop. Returns 0 or -errno. */
int rlog_log_flush(struct rlog_log *l);

/* ---- the term, the vote and the entries ---- */

/* Do the term and the vote still have to be stored, because the disk was full?
 *
 * They are one block, written to two checksummed slots in turn, and normally durable when they are set. But on a
 * copy-on-write file system even an overwrite needs space. After -ENOSPC the log keeps the new values in memory, and
 * rlog_log_write_begin() stores them before it hands out another write. Until then the owner must not send any message. */
bool rlog_log_owes_meta(const struct rlog_log *l);
void rlog_log_meta(const struct rlog_log *l, uint64_t *term, uint64_t *voted_for);
int rlog_log_set_meta(struct rlog_log *l, uint64_t term, uint64_t voted_for);
/* Read and set the mark that another node's log contradicts this one (server/contradiction.c). The mark is stored with the
 * term, and with the same errors. */
bool rlog_log_is_contradicted(const struct rlog_log *l);
int rlog_log_set_contradicted(struct rlog_log *l, bool is_contradicted);

/* Notes that the entries up to `index` are committed. That costs no write: the records of later entries carry it. */
void rlog_log_note_committed(struct rlog_log *l, uint64_t index);
/* The highest index that rlog_log_note_committed() has noted, or that was found when the log was opened; 0: none. */
uint64_t rlog_log_committed(const struct rlog_log *l);

/* The format level that a reader of this log has to know (format.h); 1 or more. */
unsigned rlog_log_format(const struct rlog_log *l);
/* Raises the log's format level, before the first entry of that level; a lower level changes nothing. It is durable on
 * return, in both slots. Returns 0, -ENOSPC (see rlog_log_owes_meta()) or -errno. */
int rlog_log_raise_format(struct rlog_log *l, unsigned level);

uint64_t rlog_log_first(const struct rlog_log *l);   /* 1 until the first compaction */
uint64_t rlog_log_last(const struct rlog_log *l);    /* staged or durable; first - 1 when empty */
uint64_t rlog_log_durable(const struct rlog_log *l); /* highest index on disk */
int rlog_log_describe(const struct rlog_log *l, uint64_t index, uint64_t *term, uint8_t *type,
		      size_t *len); /* -ENOENT outside [first, last] */

/* Stage records [last + 1 ...] for the next write, all or none. References to the buffers are taken.
 * 0, -ENOMEM, -EFBIG (an entry of 2 GiB or so), -EIO (a write failed before). */
int rlog_log_append(struct rlog_log *l, const struct rlog_record *records, size_t count);

/* Drop the entries from `index` on, staged, in flight or durable; they are gone for readers at once
 * and a truncation record goes ahead of the next append. */
int rlog_log_truncate(struct rlog_log *l, uint64_t index);

/* The next write, covering everything staged (bounded to a few MiB). At most one is out at a time.
 * Returns 1 and fills `w`, or 0 when nothing is staged, or -errno (a full disk: -ENOSPC). The memory stays
 * valid until rlog_log_write_end(). */
struct rlog_log_write {
	int handle;
	uint64_t offset;
	int iov_count;
	struct iovec iov[16];
	size_t bytes;
};
int rlog_log_write_begin(struct rlog_log *l, struct rlog_log_write *w);
/* Completes the write that rlog_log_write_begin() has handed out. `result` is its byte count or -errno. After -ENOSPC or
 * -EDQUOT the write is still in flight, and rlog_log_write_begin() hands out the same bytes again. After any other error the
 * state of the disk is unknown: the log accepts no more writes, and the owner stops the node. */
void rlog_log_write_end(struct rlog_log *l, int64_t result);
/* Has a write, a restart of the log, or the term and vote, found the disk full and not succeeded since? */
bool rlog_log_is_stalled(const struct rlog_log *l);

/* Notes that the entries up to `index` are delivered. Only such payloads leave memory, oldest first, when the cache is over
 * its bound. */
void rlog_log_delivered(struct rlog_log *l, uint64_t index);
/* Notes that every answering member has the entries up to `index`. They will rarely be read again, so they leave the cache
 * early. */
void rlog_log_spread(struct rlog_log *l, uint64_t index);

/* ---- spare segments, and room ---- */

/* Optional: prepares the next segment, so that no write has to wait for one. rlog_log_spare_begin() returns true and fills `s`
 * when one is wanted. Any thread may then call rlog_log_spare_make(), which only makes a file, and the log's owner reports its
 * result with rlog_log_spare_end(). If no spare is ready in time, rlog_log_write_begin() makes the segment itself. */
struct rlog_log_spare {
	char name[32];
	uint64_t bytes;
	bool ahead;	 /* nobody waits for it, and the log is written meanwhile */
	bool used;	 /* the file is there, and was a segment before */
	bool is_bulk;	 /* for large records: its blocks are allocated, not written */
	bool is_surplus; /* no spare is wanted, but this old segment is to be removed */
};
bool rlog_log_spare_begin(struct rlog_log *l, struct rlog_log_spare *s);
int rlog_log_spare_make(struct rlog_disk *d, const struct rlog_log_spare *s);
void rlog_log_spare_end(struct rlog_log *l, int result);
/* Makes a spare now, so that the next segment cannot fail for lack of space. Not between rlog_log_spare_begin() and
 * rlog_log_spare_end(). Returns 0 or -errno. */
int rlog_log_spare_now(struct rlog_log *l);

/* Lets rlog_log_spare_begin() try again after a failure. */
void rlog_log_spare_again(struct rlog_log *l);

/* Optional: starts the next segment on another thread, so that the log's thread does not wait for the disk. Call
 * rlog_log_segment_begin() before rlog_log_write_begin(). It returns true and fills `next` if that write needs a new
 * segment. Any thread then calls rlog_log_segment_make(). Until rlog_log_segment_end(), this counts as the write in flight. */
struct rlog_log_next {
	struct rlog_segment_header header;
	struct rlog_log_spare file;
	bool is_spare;	 /* the file is the one that was made ahead */
	bool is_renamed; /* it may have the segment's name */
	int handle;	 /* or -errno */
	uint64_t inode;
};
bool rlog_log_segment_begin(struct rlog_log *l, struct rlog_log_next *next);
void rlog_log_segment_make(struct rlog_disk *d, struct rlog_log_next *next);
/* Makes the segment that `next` has created the one that is written. Returns 0, -ENOSPC or -ENOMEM (nothing has changed), or
 * -EIO (the log accepts no more writes). */
int rlog_log_segment_end(struct rlog_log *l, const struct rlog_log_next *next);

/* What may still be staged so that rlog_log_write_begin() will not fail for lack of space. */
struct rlog_log_room {
	uint64_t bytes; /* of records, a reserve for what raft appends by itself left out */
	/* More than that: 0 (nothing is known against it), -EAGAIN (when what is staged is written, or the
	 * next attempt at a spare has ended), -ENOSPC (no spare could be made). */
	int beyond;
	bool idle;  /* nothing is staged */
	bool spare; /* one is there */
};
void rlog_log_room(struct rlog_log *l, struct rlog_log_room *room);
size_t rlog_log_record_bytes(size_t payload_bytes);

/* ---- reading ---- */

/* The entry at `index`, from memory or from the disk (checked); a reference the caller drops. */
int rlog_log_read(struct rlog_log *l, uint64_t index, struct rlog_record *out);
/* The membership in force at `index`: the newest at or in front of it, as its bytes, a reference the caller drops. 0,
 * -ENOENT (there is none) or -errno. */
int rlog_log_members_at(struct rlog_log *l, uint64_t index, uint64_t *conf_index,
			struct rlog_buf **out);

/* ---- reading on another thread ---- */

/* Where delivered entries stand on the disk, so that another thread can read them while the loop goes on. */

#define RLOG_PLACES_MAX 512

struct rlog_places {
	uint64_t seq, epoch; /* all are in this segment */
	unsigned count;
	struct rlog_place {
		uint64_t index, term, offset;
		uint32_t len;
		uint8_t type;
	} at[RLOG_PLACES_MAX];
};

/* Finds the places of the durable entries [first, last], or of as many as one read covers; at least one. Returns 0, or
 * -ENOENT if the log does not hold `first`. [the log's thread] */
int rlog_places_find(const struct rlog_log *l, uint64_t first, uint64_t last,
		     struct rlog_places *out);

typedef int rlog_place_fn(void *arg, const struct rlog_place *place, const uint8_t *payload);

/* Reads and checks the entries, and calls `each` for every one in order. Returns 0, -ENOENT if the segment has been
 * compacted since, the error of `each`, -EBADMSG or -errno. [any thread] */
int rlog_places_read(struct rlog_disk *d, const struct rlog_places *places, rlog_place_fn *each,
		     void *arg);

/* ---- the snapshot, and compaction ---- */

/* The log's newest snapshot, or NULL. */
const struct rlog_snapshot *rlog_log_snapshot(const struct rlog_log *l);
/* Makes `image`, which rlog_snapshot_store() has stored, the log's snapshot, and takes a reference. Returns 0, or -errno if
 * it is not one of this cluster. */
int rlog_log_set_snapshot(struct rlog_log *l, struct rlog_buf *image);
/* Removes segments from the front whose entries the snapshot covers, as long as `keep_bytes` of segments remain. A file
 * that cannot be removed stays, with the later ones, until the next call. */
void rlog_log_compact(struct rlog_log *l, uint64_t keep_bytes);
/* With `owner_removes`, rlog_log_compact() leaves the files to the owner, which repeats these three calls until the first
 * returns false. Any thread may make the second. The log must not be compacted or restarted between the first and third. */
struct rlog_log_removal {
	char name[RLOG_SEGMENT_NAME_SIZE];
	struct rlog_log_spare kept; /* if it is `used` or `is_surplus`, the file gets this name */
	int error;
};
bool rlog_log_removal_begin(struct rlog_log *l, struct rlog_log_removal *r);
void rlog_log_removal_make(struct rlog_disk *d, struct rlog_log_removal *r);
void rlog_log_removal_end(struct rlog_log *l, const struct rlog_log_removal *r);
/* Restarts the log after the snapshot: all entries, staged or durable, are gone. No write may be in flight. Returns 0,
 * or an error of rlog_log_write_begin(); the entries are gone then, too. After -ENOSPC the log owes the new segment to the
 * disk: rlog_log_write_begin() or the next opening makes it. */
int rlog_log_replace(struct rlog_log *l);
uint64_t rlog_log_cluster(const struct rlog_log *l); /* its id */
uint64_t rlog_log_bytes(const struct rlog_log *l);   /* of all segments */
uint64_t rlog_log_bytes_since(
	const struct rlog_log *l); /* of records after the snapshot, roughly */

/* ---- lost files ---- */

/* Does this error of a read mean that the bytes are gone for good? rlog_log_read() then notes its segment as lost. */
static inline bool rlog_log_is_loss(int err)
{
	return err == -ENOENT || err == -EBADMSG;
}

struct rlog_log_segment {
	uint64_t seq, bytes;
	uint64_t inode; /* of the file that this process has opened for writing, or 0 */
};

/* Checks the files in three calls, one check at a time. The first returns 0 or -ENOMEM. Any thread may make the second, while
 * the log continues. The third writes a lost term and vote again, and begins the repair of the other files. */
struct rlog_log_check {
	/* What the disk must hold. */
	struct rlog_log_segment *segments; /* the second call frees them */
	size_t segment_count;
	uint64_t written_seq;	 /* the first segment that was written since the last check */
	struct rlog_places last; /* the last entry that was written since then, if any */
	uint64_t meta_counter, meta_inode, tail_seq, batch;
	bool has_snapshot;
	bool syncs; /* lost segments were compacted, and a crash must not bring a part of them back */
	/* What it lacks. */
	uint64_t lost_seq; /* the last lost segment; 0: none */
	bool is_meta_lost, is_snapshot_lost;
	int error;     /* -errno of a file that could not be checked, or 0 */
	bool has_loss; /* the third call's verdict: a file was lost, or its repair has not ended */
};
int rlog_log_check_begin(struct rlog_log *l, struct rlog_log_check *c);
void rlog_log_check_make(struct rlog_disk *d, struct rlog_log_check *c);
void rlog_log_check_end(struct rlog_log *l, struct rlog_log_check *c);
/* As rlog_log_read(), for a reader that found the entry's file lost. Until the repair ends, the whole cache then serves it. */
int rlog_log_rescue(struct rlog_log *l, uint64_t index, struct rlog_record *out);
/* Is a lost segment still part of the log? rlog_log_compact() drops it once the snapshot covers it, whatever it is to keep. */
bool rlog_log_has_lost_segment(const struct rlog_log *l);
/* Does a repair wait for the next snapshot? If that one is not enough, the next check asks for another. */
bool rlog_log_wants_snapshot(const struct rlog_log *l);

#endif
