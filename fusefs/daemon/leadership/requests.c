/* The leader's list of the nodes that ask, and its attempts to hand over.
 *
 * A handover loses no update and shows no refused one, whoever asks and whenever:
 * - The log decides what is committed. A transaction names the version of the database that it was built on. Of two that name
 *   the same version, at most one takes effect, the same on every node (walrepl/state/). At worst, a handover has a transaction
 *   refused or leaves its outcome unknown, as any failover can. The writer is told, and nothing refused reaches a file.
 * - A program begins to write when it gets SQLite's write lock. On a node that may not write, the daemon holds that lock until
 *   the node leads and all earlier commits are in the files (walrepl/apply/fence.c). So the next writer reads what the last one
 *   has left. SQLite refuses a write on an older snapshot (BUSY_SNAPSHOT). With a rollback journal, an earlier reader's SHARED
 *   lock keeps newer commits out of the files, and so keeps the fence closed.
 *
 * Nor does a handover end a transaction. The writers first pause between transactions (walrepl/apply/pause.c). If one does not
 * within some milliseconds, all continue, and the asking program gets SQLITE_BUSY as on a local disk. The next attempt comes
 * with that transaction's COMMIT, or after a while.
 */
#include <errno.h>
#include "daemon/leadership/leadership.h"

#define AGAIN_MS 1000 /* after the other node did not take over */
#define SOON_MS 5

void fsd_leadership_restart(struct fsd_leadership *l, uint64_t expects_ms, uint64_t now_ms)
{
	l->asker_count = 0; /* they ask the next leader */
	l->busy_since_ms = l->tenure.not_before_ms = 0;
	l->tenure.since_ms = now_ms;
	l->tenure.expects_until_ms = expects_ms;
}

bool fsd_leadership_add(struct fsd_leadership *l, struct fsd_asker asker)
{
	unsigned i = 0;

	l->asker_count = fsd_askers_prune(l->askers, l->asker_count, asker.asked_ms);
	while (i < l->asker_count && l->askers[i].node != asker.node)
		i++;
	if (i == RLOG_MEMBERS_MAX)
		return false;
	if (i == l->asker_count) {
		l->asker_count++;
	} else {
		asker.not_before_ms = l->askers[i].not_before_ms;
		asker.told = l->askers[i].told;
	}
	l->askers[i] = asker;
	return true;
}

bool fsd_leadership_retry(struct fsd_leadership *l)
{
	if (!l->tenure.not_before_ms || l->tenure.why_not != FSD_ANSWER_TRANSACTION)
		return false;
	l->tenure.not_before_ms = 0;
	return true;
}

struct fsd_verdict fsd_leadership_judge(struct fsd_leadership *l, bool is_on, uint64_t wrote_ms,
					uint64_t pinned_until_ms, uint64_t now_ms)
{
	l->tenure.wrote_ms = wrote_ms;
	l->tenure.pinned_until_ms = pinned_until_ms;
	l->asker_count = fsd_askers_prune(l->askers, l->asker_count, now_ms);
	if (!l->asker_count)
		l->busy_since_ms = 0;
	if (!is_on)
		return (struct fsd_verdict){.answer = FSD_ANSWER_OFF, .until_ms = FSD_NEVER};
	return fsd_tenure_judge(&l->tenure, l->askers, l->asker_count, now_ms);
}

unsigned fsd_leadership_refuse(struct fsd_leadership *l, enum fsd_answer answer, uint64_t now_ms,
			       struct fsd_asker out[RLOG_MEMBERS_MAX])
{
	unsigned count = 0;

	for (unsigned i = 0; i < l->asker_count; i++) {
		struct fsd_asker *a = &l->askers[i];
		const enum fsd_answer before = a->told;

		a->told = now_ms < a->not_before_ms ? FSD_ANSWER_CANNOT_SERVE : answer;
		if (a->told != before)
			out[count++] = *a;
	}
	return count;
}

unsigned fsd_leadership_begin(struct fsd_leadership *l, uint64_t now_ms)
{
	if (!l->busy_since_ms)
		l->busy_since_ms = now_ms;
	return fsd_tenure_patience(l->busy_since_ms, now_ms);
}

void fsd_leadership_end(struct fsd_leadership *l, uint64_t node, int result, uint64_t begun_ms,
			uint64_t now_ms)
{
	if (!result) {
		l->tenure.move_ms = (unsigned)(now_ms - begun_ms);
		l->busy_since_ms = 0;
	} else if (result == -EBUSY) {
		fsd_tenure_busy(&l->tenure, l->busy_since_ms, now_ms);
	} else if (result == -EROFS || result == -EALREADY) {
		l->tenure.not_before_ms = now_ms + SOON_MS;
		l->tenure.why_not = FSD_ANSWER_IN_USE;
	} else {
		for (unsigned i = 0; i < l->asker_count; i++)
			if (l->askers[i].node == node)
				l->askers[i].not_before_ms = now_ms + AGAIN_MS;
	}
}
