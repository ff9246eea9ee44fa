/* A transaction over several databases goes into the files. */
#ifndef WALREPL_APPLY_APPLY_MULTI_H
#define WALREPL_APPLY_APPLY_MULTI_H

#include "base/work.h"
#include "db/db.h"
#include "db/spool.h"
#include "record/entry.h"

struct wrep_commit;
struct wrep_multi_commit;

/* What it does to one of them. */
struct wrep_part {
	struct wrep_db *db;	    /* a reference */
	struct wrep_spool *spool;   /* a reference, or NULL */
	struct wrep_commit *commit; /* an application's own: the group's */
	struct wrep_entry entry;    /* another node's: the COMMIT; its images are in `buf` */
	bool changes_nothing;	    /* another node's: but the version */
};

struct wrep_multi_attempt;

struct wrep_multi {
	struct wrep_work
		work; /* first; has the entry if it is another node's, and not in the backlogs */
	struct wrep_multi_commit *group;    /* an application's own */
	uint32_t installed;		    /* an own one: so many members are in their files */
	uint64_t logged;		    /* an own one: that the disk is full */
	struct wrep_multi_attempt *attempt; /* another node's, once it has begun */
	bool of_transfer;		    /* it has no entry: each member is a kept database */
	uint32_t count;
	struct wrep_part members[]; /* in order of the ids */
};

extern const struct wrep_work_ops wrep_apply_multi_ops; /* another node's; an own one: install.h */

/* With room for that many members, which the caller fills in. [raftlog's thread] */
struct wrep_multi *wrep_multi_new(const struct wrep_work_ops *ops, uint32_t members_max);
void wrep_multi_push(struct wrep *w, struct wrep_multi *m); /* takes it */
void wrep_multi_release(struct wrep_work *work);	    /* as wrep_work_ops says */

/* The differences of all kept databases are complete, and their checksums are proved: queues them. [applier] */
void wrep_apply_differences(struct wrep *w);

#endif
