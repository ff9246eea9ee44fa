/* See policy_request.h. The command line waits for the other members and judges the result: cli/agreement.c. */
#include "daemon/policy_request.h"

#include <errno.h>
#include <string.h>
#include "base/json.h"
#include "base/values.h"
#include "mount/mount.h"
#include "policy.h"

static json_t *member_json(const struct rlog_member *member)
{
	const struct rlog_profile *p = &member->profile;

	/* Without "knows_policy", the commands of 0.10.0 would not wait for the member. */
	return json_pack("{s:o, s:s, s:i, s:i, s:b, s:b, s:b}", "address",
			 fsd_bytes_json(member->address), "version", p->version, "format_reads",
			 (int)p->format_reads, "format_needed", (int)p->format_needed,
			 "knows_policy", p->version[0] != '\0', "has_policy", (int)p->has_policy,
			 "always_open", (int)p->always_open);
}

static json_t *policy_json(const struct rlog_status *status)
{
	json_t *members = json_array();

	for (unsigned i = 0; i < status->member_count; i++)
		json_array_append_new(members, member_json(&status->members[i]));
	return json_pack("{s:i, s:o}", "held", (int)status->format_held, "members", members);
}

/* Makes the change that the request asks for, if any. Returns 0, or -errno with one line. */
static int change(struct fsd *fs, const json_t *request, char errmsg[FSD_ERRMSG_SIZE])
{
	struct rlog *log = wrep_log(fs->wrep);
	const json_t *hold = json_object_get(request, "hold");
	const json_int_t level = json_integer_value(hold);
	int rv;

	if (!hold && !fsd_flag_at(request, "close"))
		return 0;
	if (hold && (!json_is_integer(hold) || level > RLOG_FORMAT_LEVEL ||
		     (level && level < RLOG_FORMAT_OLDEST)))
		return fsd_fail(errmsg, -EINVAL,
				"the daemon runs at no format level below %u or above %u",
				RLOG_FORMAT_OLDEST, RLOG_FORMAT_LEVEL);
	if (fs->removed)
		return fsd_fail(errmsg, -ESTALE,
				"this node was removed from the cluster: run it on a member");
	rv = hold ? rlog_hold_format(log, (unsigned)level) : rlog_close_joining(log);
	if (rv == -ERANGE)
		return fsd_fail(errmsg, rv,
				"the Raft log already needs format level %u: hold at that level or "
				"a higher one",
				rlog_format_needed(log));
	if (rv)
		return fsd_fail(errmsg, rv, "nothing has changed: cannot write %s/%s/%s: %s",
				fs->data_path, FSD_STATE_DIR, FSD_POLICY_FILE, strerror(-rv));
	return 0;
}

json_t *fsd_policy_answer(struct fsd *fs, const json_t *request)
{
	char errmsg[FSD_ERRMSG_SIZE];
	struct rlog_status status;

	if (change(fs, request, errmsg))
		return json_pack("{s:o}", "error", fsd_bytes_json(errmsg));
	rlog_status(wrep_log(fs->wrep), &status);
	return policy_json(&status);
}
