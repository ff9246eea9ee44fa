/* The loop thread sends the heartbeats, so it must not wait for the disk when segments come and go. */
#include <arpa/inet.h>
#include <ftw.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "raftlog.h"

enum { CLUSTER = 7, SEGMENT_BYTES = 64 << 10, ENTRIES = 20 };

static sem_t delivered;
static _Atomic uint64_t last_index;
static _Atomic unsigned installed, retired, on_loop;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
int __real_renameat2(int from_dir, const char *from, int to_dir, const char *to, unsigned flags);
int __wrap_renameat2(int from_dir, const char *from, int to_dir, const char *to, unsigned flags);

int __wrap_renameat2(int from_dir, const char *from, int to_dir, const char *to, unsigned flags)
{
	char thread[16] = "";

	pthread_getname_np(pthread_self(), thread, sizeof thread);
	on_loop += strcmp(thread, "rlog-loop") == 0;
	installed += strncmp(from, "spare-", 6) == 0;
	retired += strncmp(to, "spare-", 6) == 0;
	return __real_renameat2(from_dir, from, to_dir, to, flags);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static int on_deliver(void *ctx, uint64_t index, uint64_t term, struct rlog_buf *buf,
		      struct rlog_request *req)
{
	last_index = index;
	return sem_post(&delivered);
}

static void on_view(void *ctx, const struct rlog_view *view)
{
}

static void on_refused(struct rlog_request *req, enum rlog_outcome outcome)
{
	abort();
}

static struct rlog *open_alone(const char *dir)
{
	const struct sockaddr_in any = {.sin_family = AF_INET,
					.sin_addr = {htonl(INADDR_LOOPBACK)}};
	const struct rlog_founder self = {.id = 1, .cluster_id = CLUSTER, .address = "127.0.0.1:1"};
	const struct rlog_config config = {.dir = dir,
					   .id = self.id,
					   .cluster_id = CLUSTER,
					   .address = self.address,
					   .listen_fd = socket(AF_INET, SOCK_STREAM, 0),
					   .segment_bytes = SEGMENT_BYTES,
					   .cb = {.deliver = on_deliver, .view = on_view}};
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog *log;

	assert_int_equal(bind(config.listen_fd, (const struct sockaddr *)&any, sizeof any), 0);
	assert_int_equal(listen(config.listen_fd, 1), 0);
	assert_int_equal(rlog_bootstrap(dir, &self, errmsg), 0);
	assert_int_equal(rlog_open(&log, &config, errmsg), 0);
	return log;
}

static struct rlog_buf *zeros(size_t bytes)
{
	struct rlog_buf *buf = rlog_buf_new(bytes);

	memset(buf->data, 0, bytes);
	return buf;
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *at)
{
	return remove(path);
}

static void segments_are_started_and_removed_by_other_threads(void **state)
{
	static struct rlog_request requests[ENTRIES];
	char top[] = "/var/tmp/raftlog-loop-XXXXXX", dir[sizeof top + 4];
	struct rlog_buf *payload = zeros(8);
	struct rlog_status status;
	struct rlog *log;

	assert_non_null(mkdtemp(top));
	snprintf(dir, sizeof dir, "%s/log", top);
	sem_init(&delivered, 0, 0);
	log = open_alone(dir);
	installed = 0;
	for (int i = 0; i < ENTRIES; i++) {
		/* The first fills the segment that the log was made with. */
		requests[i] =
			(struct rlog_request){.buf = zeros(i == 0 ? 8 << 20 : SEGMENT_BYTES / 2),
					      .done = on_refused};
		rlog_submit(log, &requests[i]);
		assert_int_equal(sem_wait(&delivered), 0);
	}
	assert_int_equal(rlog_snapshot(log, last_index, payload, 0), 0);
	rlog_status(log, &status);
	rlog_stop(log);
	rlog_free(log);
	rlog_buf_unref(payload);
	assert_int_equal(nftw(top, remove_one, 4, FTW_DEPTH | FTW_PHYS), 0);

	assert_true(installed >= ENTRIES / 2);
	assert_true(retired >= ENTRIES / 2);
	assert_int_equal(on_loop, 0);
	assert_true(status.first_index > ENTRIES / 2);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(segments_are_started_and_removed_by_other_threads),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
