/* The thread that reads all pages: see page_check.c. */
#include "repair/scrubber.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/pin.h"
#include "db/table.h"
#include "repair/inside.h"
#include "repair/page_check.h"

#define SCRUB_RATE (8u << 20) /* bytes a second, default of wrep_config.scrub_rate */
#define FILE_BYTES (64ull << 10) /* what opening and closing a file counts as */
#define PAUSE_S 60    /* between rounds, so that small databases are not read all the time */
#define NOT_READY_S 1 /* before the first round */

struct wrep_scrub {
	struct wrep *w;
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t wake;
	bool stop;
};

/* False: to be stopped. */
static bool rest(struct wrep_scrub *s, uint64_t ns)
{
	const uint64_t until_ns = rlog_clock_ns() + ns;
	bool stop;

	pthread_mutex_lock(&s->lock);
	while (!s->stop && rlog_cond_wait(&s->wake, &s->lock, until_ns) == 0)
		;
	stop = s->stop;
	pthread_mutex_unlock(&s->lock);
	return !stop;
}

size_t wrep_scrub_chunk(struct wrep_db *db, uint64_t *off, uint8_t *chunk, struct wrep_found *found)
{
	struct wrep_file *f;
	uint64_t end;
	size_t len = WREP_SCRUB_CHUNK;
	ssize_t n;
	int rc;

	*found = (struct wrep_found){0};
	pthread_mutex_lock(&db->lock);
	end = (uint64_t)db->state.sum.page_count * db->state.sum.page_size;
	f = *off >= end ? NULL : wrep_db_file(db, WREP_DB);
	rc = f ? wrep_db_pin(db, true) : 0;
	pthread_mutex_unlock(&db->lock);
	if (!f || rc) {
		wrep_file_unref(f);
		found->missing = rc == -ENOENT;
		return 0;
	}
	if (len > end - *off)
		len = (size_t)(end - *off);
	posix_fadvise(f->fd, (off_t)*off, (off_t)len, POSIX_FADV_DONTNEED);
	n = pread(f->fd, chunk, len, (off_t)*off);
	*found = wrep_pages_look(f, chunk, n < 0 ? 0 : (size_t)n, len, *off);
	pthread_mutex_lock(&db->lock);
	wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(f);
	*off += len;
	return len;
}

bool wrep_scrub_beginning(struct wrep_db *db)
{
	uint8_t *chunk = malloc(WREP_SCRUB_CHUNK);
	struct wrep_found found = {0};
	uint64_t off = 0;

	if (chunk)
		wrep_scrub_chunk(db, &off, chunk, &found);
	free(chunk);
	wrep_found_repair(db, &found);
	return found.damaged || found.missing;
}

static bool check_all(struct wrep_scrub *s, uint8_t *chunk, uint64_t rate)
{
	struct wrep_db *db;
	bool go = true;

	WREP_EACH_DB(db, s->w) {
		struct wrep_found found;
		uint64_t off = 0;
		size_t done = 1;

		while (go && done && wrep_is_ready(s->w)) {
			done = wrep_scrub_chunk(db, &off, chunk, &found);
			wrep_found_repair(db, &found);
			go = rest(s, (done ? done : FILE_BYTES) * RLOG_NS_PER_S / rate);
		}
	}
	return go;
}

static void *scrub_main(void *arg)
{
	struct wrep_scrub *s = arg;
	uint64_t rate = s->w->config.scrub_rate ? s->w->config.scrub_rate : SCRUB_RATE;
	uint8_t *chunk = malloc(WREP_SCRUB_CHUNK);
	bool go = true;

	prctl(PR_SET_NAME, "scrub");
	while (chunk && go) {
		bool ready = wrep_is_ready(s->w);

		go = (!ready || check_all(s, chunk, rate)) &&
		     rest(s, (ready ? PAUSE_S : NOT_READY_S) * RLOG_NS_PER_S);
	}
	free(chunk);
	return NULL;
}

int wrep_scrub_start(struct wrep *w)
{
	struct wrep_scrub *s = calloc(1, sizeof *s);
	int rc;

	if (!s)
		return -ENOMEM;
	s->w = w;
	pthread_mutex_init(&s->lock, NULL);
	pthread_cond_init(&s->wake, NULL);
	rc = -pthread_create(&s->thread, NULL, scrub_main, s);
	if (rc) {
		pthread_cond_destroy(&s->wake);
		pthread_mutex_destroy(&s->lock);
		free(s);
		return rc;
	}
	w->repair->scrub = s;
	return 0;
}

void wrep_scrub_stop(struct wrep *w)
{
	struct wrep_scrub *s = w->repair->scrub;

	if (!s)
		return;
	pthread_mutex_lock(&s->lock);
	s->stop = true;
	pthread_cond_signal(&s->wake);
	pthread_mutex_unlock(&s->lock);
	pthread_join(s->thread, NULL);
	pthread_cond_destroy(&s->wake);
	pthread_mutex_destroy(&s->lock);
	free(s);
	w->repair->scrub = NULL;
}
