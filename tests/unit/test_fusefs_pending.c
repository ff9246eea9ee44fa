/* How many requests may wait. What libfuse, walrepl and the kernel know stands below. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <unistd.h>
#include "core/admission.h"
#include "core/request.h"

#define APPLIER 4711
#define PAGE 4096
#define MOST 10

static struct fsd fs;
static int replied;
static struct fuse_ctx of_applier = {.pid = APPLIER}, of_somebody = {.pid = APPLIER + 1};

/* A request is the thread that made it. */
const struct fuse_ctx *__wrap_fuse_req_ctx(fuse_req_t req);
const struct fuse_ctx *__wrap_fuse_req_ctx(fuse_req_t req)
{
	return (const struct fuse_ctx *)req;
}

void *__wrap_fuse_req_userdata(fuse_req_t req);
void *__wrap_fuse_req_userdata(fuse_req_t req)
{
	return &fs;
}

int __wrap_fuse_reply_err(fuse_req_t req, int error);
int __wrap_fuse_reply_err(fuse_req_t req, int error)
{
	replied = error;
	return 0;
}

pid_t __wrap_wrep_applier_tid(struct wrep *w);
pid_t __wrap_wrep_applier_tid(struct wrep *w)
{
	return APPLIER;
}

long __wrap_sysconf(int name);
long __wrap_sysconf(int name)
{
	return name == _SC_PAGESIZE ? PAGE : 4 * MOST * (long)(FSD_MAX_WRITE / PAGE);
}

/* No attempt waits here. */
void __wrap_wrep_request_begin(struct wrep *w, struct wrep_request *request, struct wrep_op *op);
void __wrap_wrep_request_begin(struct wrep *w, struct wrep_request *request, struct wrep_op *op)
{
}

int __wrap_wrep_flock_await(struct wrep *w, const struct wrep_file *file, struct wrep_op *op);
int __wrap_wrep_flock_await(struct wrep *w, const struct wrep_file *file, struct wrep_op *op)
{
	return 0;
}

static struct fsd_pend *started;

static int start(struct fsd_pend *pend)
{
	started = pend;
	return WREP_PENDING;
}

/* NULL: the request was answered without getting to walrepl. */
static struct fsd_pend *begin(struct fuse_ctx *ctx)
{
	static const struct fsd_request_kind kind = {.start = start};

	replied = 0;
	started = NULL;
	fsd_request_begin((fuse_req_t)ctx, &kind, &(struct fsd_pend){0});
	return started;
}

static void more_than_memory_allows_get_an_error(void **state)
{
	struct fsd_pend *pends[MOST], *of_daemon;

	fs.admission = fsd_admission_new();
	for (int i = 0; i < MOST; i++)
		assert_non_null(pends[i] = begin(&of_somebody));
	assert_null(begin(&of_somebody));
	assert_int_equal(replied, ENOMEM);

	of_daemon = begin(&of_applier);
	assert_non_null(of_daemon);
	fsd_request_done(&of_daemon->op, 0);

	fsd_request_done(&pends[0]->op, 0);
	assert_non_null(pends[0] = begin(&of_somebody));
	for (int i = 0; i < MOST; i++)
		fsd_request_done(&pends[i]->op, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(more_than_memory_allows_get_an_error),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
