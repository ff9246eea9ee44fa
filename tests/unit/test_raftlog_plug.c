/* Counts how often submissions wake a sleeping loop. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include "loop/loop.h"
#include "plug.h"

/* Since the last call. The loop sleeps afterwards. */
static eventfd_t wakes(struct rlog *l)
{
	eventfd_t count;

	l->inbox.sleeping = true;
	return eventfd_read(l->event.fd, &count) ? 0 : count;
}

static void plug_delays_one_wake_and_loses_none(void **state)
{
	static struct rlog_request requests[7];
	static struct rlog l;

	l.event.fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
	l.inbox.sleeping = true;
	rlog_plug();
	rlog_unplug(&l);
	assert_int_equal(wakes(&l), 0);
	rlog_submit(&l, &requests[0]);
	assert_int_equal(wakes(&l), 1);

	rlog_plug();
	rlog_submit(&l, &requests[1]);
	assert_int_equal(wakes(&l), 0);
	rlog_unplug(&l);
	assert_int_equal(wakes(&l), 1);

	rlog_plug();
	rlog_submit(&l, &requests[2]);
	rlog_submit(&l, &requests[3]);
	assert_int_equal(wakes(&l), 1);
	rlog_unplug(&l);
	assert_int_equal(wakes(&l), 1);

	rlog_plug_many(3);
	rlog_submit(&l, &requests[4]);
	rlog_submit(&l, &requests[5]);
	assert_int_equal(wakes(&l), 0);
	rlog_unplug(&l);
	assert_int_equal(wakes(&l), 1);
	rlog_submit(&l, &requests[6]);
	assert_int_equal(wakes(&l), 1);
	close(l.event.fd);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(plug_delays_one_wake_and_loses_none)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
