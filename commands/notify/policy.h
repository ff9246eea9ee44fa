/* Decides when a message is due, and which machine sends it. It has no clock and does no I/O.
 *
 * The notifiers share what the last message has told. Each one compares that with the problems that it sees:
 *
 *           a message is due, and        at the next look, no lower
 *           all others are idle          node claims, and none sends
 *     IDLE ----------------------> CLAIMS ---------------------------> SENDS
 *       ^----------------------------' otherwise                         |
 *       '----------------------------------------------------------------' fsd_notify_sent()
 *
 * Notifiers that cannot hear each other both send, because a second message is better than none.
 */
#ifndef COMMANDS_NOTIFY_POLICY_H
#define COMMANDS_NOTIFY_POLICY_H

#include <stdint.h>
#include "raftlog.h"

#define FSD_NOTIFY_PROBLEMS 128
#define FSD_NOTIFY_REBOOT_DELAYS 10 /* how long a machine may be away on purpose */

enum fsd_notify_level { FSD_NOTIFY_OK, FSD_NOTIFY_WARNING, FSD_NOTIFY_CRITICAL };
enum fsd_notify_turn { FSD_NOTIFY_IDLE, FSD_NOTIFY_CLAIMS, FSD_NOTIFY_SENDS };
enum fsd_notify_reason {
	FSD_NOTIFY_NOTHING,
	FSD_NOTIFY_PROBLEM,
	FSD_NOTIFY_RECOVERY,
	FSD_NOTIFY_REMINDER,
	FSD_NOTIFY_TEST,
};

struct fsd_notify_problem {
	uint32_t key;	      /* the same on all machines; odd if the problem is critical */
	uint64_t node;	      /* its subject, or 0 */
	unsigned delays;      /* how long it must last */
	bool follows_absence; /* the absence of any machine can cause it */
	bool follows_upgrade; /* an upgrade of the application is under way, and explains it */
};

/* The last message. */
struct fsd_notify_told {
	uint64_t serial, age_ms;
	enum fsd_notify_level level;
	uint32_t keys[FSD_NOTIFY_PROBLEMS];
	unsigned key_count;
};

/* What a notifier sees in one look. */
struct fsd_notify_cluster_state {
	struct fsd_notify_problem problems[FSD_NOTIFY_PROBLEMS];
	uint64_t away[RLOG_MEMBERS_MAX]; /* the nodes that are drained, or were shut down */
	unsigned problem_count, away_count;
	struct fsd_notify_told told;	    /* the latest of all notifiers */
	enum fsd_notify_level others_level; /* the worst that another notifier sees */
	bool is_touring;		    /* `drill --all` is under way */
	bool other_claims;		    /* or sends */
	bool other_wins;		    /* it sends, or claims with a lower node ID */
};

/* The history of one problem. Private to policy.c. */
struct fsd_notify_track {
	uint32_t key;
	uint64_t first_ms, since_ms, seen_ms; /* the first onset, the latest, and the last look */
	uint64_t appeared_ms;		      /* as `since_ms`, but no excuse moves it */
	unsigned onsets, lasting_onsets;
	bool is_present, is_excused, has_lasted, is_told;
};

/* Set `delay_ms`, and zero the rest. Callers may read `turn`. */
struct fsd_notify_policy {
	uint64_t delay_ms;
	enum fsd_notify_turn turn;
	struct fsd_notify_track tracks[FSD_NOTIFY_PROBLEMS];
	struct fsd_notify_absence {
		uint64_t node, since_ms;
	} away[RLOG_MEMBERS_MAX];
	unsigned track_count, away_count, failures;
	uint64_t serial, told_ms, retry_ms;
	uint64_t tour_until_ms; /* the end of the excuse for a tour that is under way, or 0 */
	enum fsd_notify_level told_level;
};

/* Decides whether this machine has to send a message at the monotonic time `now_ms`, and returns why. Unless that is
 * FSD_NOTIFY_NOTHING, send it, and call fsd_notify_sent(). */
enum fsd_notify_reason fsd_notify_decide(struct fsd_notify_policy *p,
					 const struct fsd_notify_cluster_state *observed,
					 uint64_t now_ms);
void fsd_notify_sent(struct fsd_notify_policy *p, bool has_succeeded, uint64_t now_ms);

/* The last message that this notifier knows of, for the others. */
struct fsd_notify_told fsd_notify_last(const struct fsd_notify_policy *p, uint64_t now_ms);

#endif
