/* What the files of the simulator share: a node, and the run it is part of. */
#ifndef SIM_H
#define SIM_H

#include "../rig/state_entries.h"
#include "base/configuration.h"
#include "log/log.h"
#include "log/snapshot.h"
#include "memdisk.h"
#include "server/inside.h"
#include "simcheck.h"
#include "simnet.h"

#define ROUNDS_PER_MS 4
#define CLUSTER 0xc1u

struct sim;

/* The owner of a node's log (simowner.c). */
struct owner {
	bool keeps; /* much of its log behind a snapshot, in this run */

	/* durable: its state holds everything up to here */
	uint64_t durable;
	bool damaged; /* what it holds is of no use: it takes no entries before an install */

	uint64_t chain;		 /* over all that was applied; as simcheck_chain() */
	struct state_rig *state; /* and what that leads to: walrepl's rules, without its files */
	/* entries that were made on it, and are to be submitted in this order */
	struct rlog_buf *made[RIG_ENTRIES_MAX];
	unsigned made_count, made_at;
	/* a snapshot in the making: one database after the other is noted, while entries are applied */
	struct rig_snapshot noting;
	uint64_t note_round;
	/* a snapshot that is being taken; NULL: none */
	struct rlog_buf *image;
	uint64_t image_index;
	uint64_t store_round, keep_bytes;
	bool stored;
	bool wanted; /* a node that fetches waits for a newer one */
	/* a state that is being fetched */
	bool fetching;
	unsigned from;
	struct rlog_buf *fetched; /* its image, once that is here */
	uint64_t fetch_round;
};

struct node {
	struct sim *sim;
	unsigned number; /* from 0 on; its id is one more */
	char address[32];
	bool exists; /* it has a log: bootstrapped, or joined */
	struct memdisk *disk;
	struct rlog_log *log; /* NULL: down */
	struct rlog_server *server;
	uint64_t up_round; /* when it starts again */
	uint64_t write_round;
	bool writing;
	struct rlog_log_next *next; /* the segment that `writing` stands for, until it is made */
	bool extending;
	uint64_t last; /* index last applied since its start or install */
	bool caught_up;
	unsigned full_percent;
	bool power_fails; /* at some call to come */
	/* what the disk was said to hold, checked at the next start; 0: let go of */
	uint64_t *terms, term_count, snapshot_index;
	struct owner owner;
	bool is_tiebreaker;
	bool stands_by; /* it wants no vote */
	uint16_t zone;	/* 0: it does not say */
	unsigned reads, needs;	     /* levels: of its version; the last that its log has stored */
	bool greeted[SIM_NODES_MAX]; /* and been greeted by */
	uint64_t missing;	     /* the first entry that its files lack; 0: none */
	uint64_t again_ms;	     /* as server->lead.yield_ms was last */
	uint64_t led_term;	     /* the last that it led */
	bool leads;
	bool refuses_forwarded;
	unsigned slow_disk_ms; /* added to each write: simpace.c */
	uint64_t newest_submission; /* of its own that any node has applied */
	uint64_t gone_round[SIM_NODES_MAX]; /* when it is told that a node has gone; 0: it is not */
};

/* What happened in all runs together. */
struct sim_counts {
	uint64_t snapshots, compactions;  /* logs shortened by them */
	uint64_t kept, replaced;	  /* installs that left the log, and that began it anew */
	uint64_t too_old;		  /* images that a log did not reach back to */
	uint64_t cut;			  /* snapshots and installs in which the power failed */
	uint64_t effects, refusals, past; /* of entries, on all nodes */
	uint64_t multi,
		parts; /* of these that took effect, over several databases; parts of a transaction */
	uint64_t successions; /* leaders that followed one whose process had ended, at once */
	uint64_t regained;    /* terms that their leader took up again when its majority was back */
	uint64_t yielded;     /* by leaders that could not serve */
	uint64_t removed;     /* members, which joined again */
	uint64_t replaced_voters; /* who were silent, by one that stood by */
	/* of levels above the oldest, that were applied; and what was refused for its level */
	uint64_t newer_entries, refused_entries, refused_starts, refused_joins;
	/* entries that were forwarded; committed in a later term; delivered by a follower first; refused by a leader that
	 * wants none */
	uint64_t forwarded, outlived, delivered_first, unwanted;
	uint64_t syncs;
	uint64_t tiebreaker_terms; /* that one has led */
	uint64_t outrun;	   /* writes of a leader that took too long, while a majority had the entries */
	uint64_t slow_disks, slow_links, lossy_links; /* for which a leader has handed over */
};

struct sim {
	struct sim_random random;
	struct sim_random pace_random; /* simpace.c */
	struct simcheck *check;
	struct simnet *net;
	struct node nodes[SIM_NODES_MAX];
	unsigned count;
	uint64_t seed, round, now;
	size_t segment_bytes;
	bool verbose, quiet_time;
	bool steady; /* no write is slow any more */
	bool mixed;	 /* nodes read different levels */
	bool forwards;	 /* nodes forward their submissions instead: simforward.c */
	unsigned voters; /* how many the cluster wants when it begins; 0: all */
	unsigned replace_after_ms;
	uint8_t *levels; /* of submissions, by their number */
	size_t level_room;
	struct simforward_submission *submissions; /* by their number */
	size_t submission_room;
	struct wrep_log_position newest; /* that any node has applied */
	uint64_t ended;			 /* submissions that did not commit, and syncs that failed */
	uint64_t trace;
	unsigned open;
	struct sim_counts *counts;
};

void sim_trace(struct sim *sim, uint64_t what, uint64_t a, uint64_t b);
/* One round of all nodes. */
void sim_round(struct sim *sim);
/* Submits an entry to `n`. False: there is nothing to be submitted. */
bool sim_submit(struct sim *sim, struct node *n);
void sim_say(const struct sim *sim, const struct node *n, const char *what);

/* The node has opened its log: takes up the snapshot's state. */
void owner_start(struct node *n);
/* Power fails. */
void owner_stop(struct node *n);
/* The entry in `buf` is applied. Returns the number of its submission. */
uint64_t owner_applied(struct node *n, struct wrep_log_position at, const struct rlog_buf *buf);
/* The next entry to be submitted, made on the node's state of now or of a while ago. NULL: there is none. */
struct rlog_buf *owner_entry(struct node *n, uint64_t submission);
/* Is it of what the one before was of? Then there may be time between the two. */
bool owner_has_more(const struct node *n);
void owner_needs_state(void *ctx, uint64_t leader_id, const char *leader_address);
/* Begin to fetch the state of some node; because its own is lost, if `damaged`. */
void owner_fetch(struct node *n, bool damaged);
void owner_round(struct node *n);
bool owner_quiet(const struct node *n); /* nothing is lost or under way */
void owner_verify(struct node *n);	/* when all is applied: the page sums add up */

#endif
