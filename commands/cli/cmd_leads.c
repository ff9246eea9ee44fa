/* dqlitefs leads MOUNTPOINT: the guard of a cron line. It prints only errors, so that cron mails nothing from a follower. */
#include "cli/command.h"
#include "client/client.h"
#include "conditions/inquiry.h"
#include "supervise/run/replaced.h"

/* Is this machine's version of the application current, so that `run` would start it? False after an error message. */
static bool has_current_version(struct fsd_query *q, const char *outdated)
{
	json_auto_t *status = NULL;
	const json_t *proof;

	if (!outdated[0])
		return true;
	status = fsd_query_call(q, fsd_client_brief_status());
	proof = fsd_member_facts(status, status, "application");
	if (status && !fsd_flag_at(proof, "banned") && !fsd_replaced_here(outdated, proof) &&
	    (fsd_text_at(proof, "version")[0] || !fsd_outdated_is_upgrading(outdated)))
		return true;
	if (status)
		fsd_complain(
			"this machine leads, but its version of the application may be outdated: see 'dqlitefs status'");
	return false;
}

int fsd_cmd_leads(int argc, char **argv)
{
	json_auto_t *role = NULL;
	const char *mountpoint;
	struct fsd_query q;
	bool passes;

	if (fsd_next_option(argc, argv) != -1)
		return FSD_EXIT_USAGE;
	mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	if (!mountpoint)
		return FSD_EXIT_USAGE;
	/* Unlike fsd_client_role(), this request takes maintenance into account. */
	if (!fsd_query_open(&q, mountpoint))
		role = fsd_query_call(&q, json_pack("{s:s}", "command", "role"));
	passes = fsd_flag_at(role, "leads") &&
		 has_current_version(&q, fsd_text_at(role, "outdated"));
	fsd_query_close(&q);
	return passes ? 0 : FSD_EXIT_FAILED;
}
