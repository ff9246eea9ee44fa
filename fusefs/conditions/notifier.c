/* The predicates about the notifiers: would a problem be reported? notify/cluster_state.h describes their topic. */
#include "conditions/predicates.h"

static bool has_notifier(const json_t *status, const json_t *member)
{
	return fsd_flag_at(fsd_member_facts(status, member, "notify"), "running");
}

/* Should this machine have a notifier? Setup's record decides. Without one, it should if another machine has one. */
static bool needs_notifier(const json_t *status)
{
	const json_t *recorded = fsd_at(fsd_member_facts(status, status, "options"), "notifies");

	if (recorded)
		return json_is_true(recorded);
	FSD_EACH(member, fsd_at(status, "members")) {
		if (has_notifier(status, member))
			return true;
	}
	return false;
}

void fsd_find_notifier_stopped(struct fsd_inquiry *q)
{
	fsd_found_if(q, needs_notifier(q->status) && !has_notifier(q->status, q->status));
}

void fsd_find_notify_failed(struct fsd_inquiry *q)
{
	const char *error = fsd_text_at(fsd_member_facts(q->status, q->status, "notify"), "error");

	if (error[0] && has_notifier(q->status, q->status))
		fsd_found(q, NULL, "the command for notifications %s", error);
}
