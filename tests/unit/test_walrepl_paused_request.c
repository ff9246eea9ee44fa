/* A request waits for the right to write while the writers pause for a transfer. */
#include <errno.h>
#include <unistd.h>
#include "../rig/clock_rig.h"
#include "../rig/replica_rig.h"
#include "base/phase.h"

static _Atomic unsigned looks;

/* The queue asks this before it checks a request's deadline. */
static bool count_look(struct wrep_request *request)
{
	looks++;
	return false;
}

static int attempt_write(struct wrep_op *op)
{
	op->request->has_signal = count_look;
	op->request->waits_ms = WREP_WAITS_LONG;
	return wrep_writers_may_begin(w) ? 0 : -EROFS;
}

/* Returns after a check that has begun later than this call, or when the request is answered. */
static void await_check(const struct op *o)
{
	for (const unsigned before = looks; looks < before + 2 && o->result == 1;)
		usleep(500);
}

static void pause_does_not_count_against_the_commit_timeout(void **state)
{
	struct op o;

	lead();
	assert_int_equal(wrep_pause_writers(w, 20000), 0);
	serve(&o, attempt_write);
	for (unsigned i = 0; i < 8; i++) {
		pass_time(RLOG_COMMIT_TIMEOUT_MS / 4);
		await_check(&o);
	}
	assert_int_equal(o.result, 1);
	wrep_resume_writers(w);
	assert_int_equal(wait_op(&o), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST_SINGLE(pause_does_not_count_against_the_commit_timeout),
	};

	return replica_run("paused_request", tests, sizeof tests / sizeof *tests);
}
