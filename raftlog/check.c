/* See log_check.h. The calling thread looks at the files, so that no commit waits for that. */
#include "log_check.h"

#include <errno.h>
#include "loop/loop.h"

struct check_call {
	struct rlog_call call;
	struct rlog_log_check check;
	bool has_policy, is_policy_lost;
};

static int begin_check(struct rlog *l, struct rlog_call *call)
{
	struct check_call *c = (struct check_call *)call;

	c->has_policy = l->policy_file != NULL && rlog_net_has_stored_policy(l->net);
	return rlog_log_check_begin(l->log, &c->check);
}

static int end_check(struct rlog *l, struct rlog_call *call)
{
	struct check_call *c = (struct check_call *)call;

	if (c->is_policy_lost && rlog_net_store_policy(l->net) == 0)
		rlog_loop_log(l, 'W', "wrote a lost file again file=%s", l->policy_file);
	rlog_log_check_end(l->log, &c->check);
	return 0;
}

static bool lacks_policy(const char *path)
{
	struct rlog_policy stored;
	const int rv = rlog_policy_read(path, &stored);

	return rv == -EBADMSG || (rv == 0 && rlog_policy_equal(stored, (struct rlog_policy){0}));
}

int rlog_check_files(struct rlog *log)
{
	struct check_call c = {.call.turn = begin_check};
	int rv = rlog_calls_wait(log->calls, &c.call);

	if (rv != 0)
		return rv;
	rlog_log_check_make(log->disk, &c.check);
	c.is_policy_lost = c.has_policy && lacks_policy(log->policy_file);
	c.call.turn = end_check;
	rv = rlog_calls_wait(log->calls, &c.call);
	if (rv != 0)
		return rv;
	return c.check.has_loss || c.is_policy_lost ? 1 : c.check.error;
}

int rlog_directory_fd(struct rlog *log)
{
	return rlog_disk_fd(log->disk);
}
