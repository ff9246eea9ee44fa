#include "replica_rig.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <unistd.h>
#include "locate.h"
#include "sqlite/formats.h"

struct wrep *w;
char replica_dir[] = "/tmp/wrep-replica-XXXXXX";
int dir_fd, state_fd, shm_fd;
char failure[1024], last_error[1024];

/* ---- in the place of raftlog ------------------------------------------------------------------- */

#define SELF 1

static struct rlog_callbacks cb;
static void *cb_ctx;

/* The thread that holds it acts as raftlog's thread. Lock it before `door`. */
static pthread_mutex_t loop = PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;
/* Guards what was submitted, and the notes. */
static pthread_mutex_t door = PTHREAD_MUTEX_INITIALIZER;
struct rlog_request *submitted[ROOM];
unsigned submitted_count, taken;
void (*_Atomic overtakes_submitter)(void);
uint64_t index_now, term_now;
struct rlog_buf *restored;
uint64_t restored_index, restored_last;
bool only_voter;
uint64_t other_leader;
struct rlog_buf *snapshot;
uint64_t snapshot_index;

struct posted {
	struct rlog_note note;
	STAILQ_ENTRY(posted) entry;
};

static STAILQ_HEAD(, posted) notes = STAILQ_HEAD_INITIALIZER(notes);
static pthread_cond_t notes_changed = PTHREAD_COND_INITIALIZER;
static pthread_t courier;
static bool is_running;

#define WRAPPED(name) __typeof__(name) __wrap_##name
WRAPPED(rlog_open);
WRAPPED(rlog_stop);
WRAPPED(rlog_free);
WRAPPED(rlog_submit);
WRAPPED(rlog_resume);
WRAPPED(rlog_locate);
WRAPPED(rlog_read);
WRAPPED(rlog_status);
WRAPPED(rlog_snapshot);
WRAPPED(rlog_format_needed);
WRAPPED(rlog_format_level);
WRAPPED(rlog_format_of);
WRAPPED(rlog_contacts);
WRAPPED(rlog_members_index);
WRAPPED(rlog_may_have_successor);
WRAPPED(rlog_forward);
WRAPPED(rlog_sync);
WRAPPED(rlog_is_synced);
WRAPPED(rlog_post);
WRAPPED(rlog_post_naming);

unsigned __wrap_rlog_format_needed(struct rlog *log)
{
	return RLOG_FORMAT_LEVEL;
}

unsigned __wrap_rlog_format_level(struct rlog *log)
{
	return RLOG_FORMAT_LEVEL;
}

unsigned __wrap_rlog_format_of(struct rlog *log, uint64_t id)
{
	return RLOG_FORMAT_LEVEL;
}

/* The node has no other member to wait for. */
unsigned __wrap_rlog_contacts(struct rlog *log, struct rlog_contact *out)
{
	out[0] = (struct rlog_contact){.id = SELF, .role = RLOG_VOTER, .connected = true};
	return 1;
}

uint64_t __wrap_rlog_members_index(struct rlog *log)
{
	return 0;
}

bool __wrap_rlog_may_have_successor(struct rlog *log)
{
	return false;
}

void __wrap_rlog_forward(struct rlog *log, bool on)
{
}

/* An entry is committed only when the test delivers it. */
bool __wrap_rlog_sync(struct rlog *log, struct rlog_sync *sync)
{
	return true;
}

bool __wrap_rlog_is_synced(struct rlog *log)
{
	return true;
}

/* Notes to other nodes are lost. */
void __wrap_rlog_post(struct rlog *log, uint64_t id, const struct rlog_note *note)
{
	pthread_mutex_lock(&door);
	if (is_running && id == SELF) {
		struct posted *p = malloc(sizeof *p);

		if (!p)
			abort();
		p->note = *note;
		STAILQ_INSERT_TAIL(&notes, p, entry);
		pthread_cond_signal(&notes_changed);
	}
	pthread_mutex_unlock(&door);
}

void __wrap_rlog_post_naming(struct rlog *log, uint64_t id, const struct rlog_note *note,
			     uint64_t index)
{
	__wrap_rlog_post(log, id, note);
}

static struct posted *next_note(void)
{
	struct posted *p;

	pthread_mutex_lock(&door);
	p = STAILQ_FIRST(&notes);
	if (p)
		STAILQ_REMOVE_HEAD(&notes, entry);
	pthread_mutex_unlock(&door);
	return p;
}

/* Also those that are sent meanwhile. */
static void hand_over_notes(void)
{
	pthread_mutex_lock(&loop);
	for (struct posted *p; (p = next_note()); free(p))
		cb.told(cb_ctx, SELF, &p->note);
	pthread_mutex_unlock(&loop);
}

static void *carry_notes(void *unused)
{
	for (bool goes_on = true; goes_on; hand_over_notes()) {
		pthread_mutex_lock(&door);
		while (is_running && STAILQ_EMPTY(&notes))
			pthread_cond_wait(&notes_changed, &door);
		goes_on = is_running;
		pthread_mutex_unlock(&door);
	}
	return NULL;
}

int __wrap_rlog_open(struct rlog **out, const struct rlog_config *config, char *errmsg)
{
	int rc = 0;

	cb = config->cb;
	cb_ctx = config->ctx;
	*out = (struct rlog *)&cb; /* never looked into */
	if (restored)
		rc = cb.restore(cb_ctx, restored_index, restored, restored_last);
	is_running = !rc;
	if (is_running)
		assert_int_equal(pthread_create(&courier, NULL, carry_notes, NULL), 0);
	return rc;
}

void __wrap_rlog_submit(struct rlog *log, struct rlog_request *req)
{
	void (*overtakes)(void) = atomic_exchange(&overtakes_submitter, NULL);

	(void)log;
	pthread_mutex_lock(&door);
	assert_true(submitted_count < ROOM);
	submitted[submitted_count++] = req;
	pthread_mutex_unlock(&door);
	if (overtakes)
		overtakes();
}

/* This log is on no disk. */
int __wrap_rlog_read(struct rlog *log, struct rlog_reading *r)
{
	return -ENOENT;
}

int __wrap_rlog_locate(struct rlog *log, uint64_t index, struct rlog_location *out)
{
	return -ENOENT;
}

void __wrap_rlog_resume(struct rlog *log)
{
	(void)log;
}

_Thread_local void (*overtakes_status)(void);

void __wrap_rlog_status(struct rlog *log, struct rlog_status *out)
{
	void (*const overtakes)(void) = overtakes_status;

	(void)log;
	overtakes_status = NULL;
	if (overtakes)
		overtakes();
	/* No log to speak of: a durable point is taken when asked for. */
	*out = (struct rlog_status){.log_room = UINT64_MAX,
				    .format_reads = RLOG_FORMAT_LEVEL,
				    .format_needed = RLOG_FORMAT_LEVEL,
				    .format_level = RLOG_FORMAT_LEVEL};
	out->view.leader_id = other_leader;
	if (other_leader)
		strcpy(out->leader_address, "leader.invalid:1");
	if (!only_voter)
		return;
	out->view.leader_id = SELF;
	out->member_count = 1;
	out->members[0].id = SELF;
	out->members[0].role = RLOG_VOTER;
}

int __wrap_rlog_snapshot(struct rlog *log, uint64_t index, struct rlog_buf *payload,
			 uint64_t keep_bytes)
{
	(void)log, (void)keep_bytes;
	rlog_buf_unref(snapshot);
	snapshot = rlog_buf_ref(payload);
	snapshot_index = index;
	return 0;
}

unsigned waiting(void)
{
	unsigned n;

	pthread_mutex_lock(&door);
	n = submitted_count - taken;
	pthread_mutex_unlock(&door);
	return n;
}

struct rlog_request *take(void)
{
	struct rlog_request *req;

	pthread_mutex_lock(&door);
	assert_true(taken < submitted_count);
	req = submitted[taken++];
	if (taken == submitted_count)
		taken = submitted_count = 0;
	pthread_mutex_unlock(&door);
	return req;
}

void end(struct rlog_request *req, enum rlog_outcome outcome)
{
	rlog_buf_unref(req->buf);
	req->buf = NULL;
	req->term = term_now;
	pthread_mutex_lock(&loop);
	req->done(req, outcome);
	pthread_mutex_unlock(&loop);
}

void __wrap_rlog_stop(struct rlog *log)
{
	pthread_mutex_lock(&door);
	is_running = false;
	pthread_cond_signal(&notes_changed);
	pthread_mutex_unlock(&door);
	pthread_join(courier, NULL);
	while (waiting())
		end(take(), RLOG_UNKNOWN);
}

void __wrap_rlog_free(struct rlog *log)
{
	(void)log;
}

int deliver_once(struct rlog_buf *buf, struct rlog_request *req)
{
	int rc;

	pthread_mutex_lock(&loop);
	rc = cb.deliver(cb_ctx, index_now + 1, term_now, buf, req);
	pthread_mutex_unlock(&loop);
	hand_over_notes();
	return rc;
}

void deliver_buf(struct rlog_buf *buf, struct rlog_request *req)
{
	while (deliver_once(buf, req) == -EAGAIN)
		usleep(1000);
	index_now++;
}

unsigned delivery_ms;

enum wrep_entry_type deliver(bool known)
{
	struct rlog_request *req = take();
	struct rlog_buf *buf = rlog_buf_ref(req->buf);
	struct wrep_entry e;
	int admitted;

	assert_int_equal(wrep_entry_decode(buf, &e), 0);
	assert_in_range(req->format ? req->format : RLOG_FORMAT_OLDEST, wrep_entry_level(&e),
			RLOG_FORMAT_LEVEL);
	pthread_mutex_lock(&loop);
	admitted = cb.admit(cb_ctx, SELF, buf, index_now + 1);
	pthread_mutex_unlock(&loop);
	assert_int_equal(admitted, 0);
	req->submitted_ns = rlog_clock_ns() - delivery_ms * RLOG_NS_PER_MS;
	if (known) {
		rlog_buf_unref(req->buf);
		req->buf = NULL;
	} else {
		end(req, RLOG_UNKNOWN);
	}
	deliver_buf(buf, known ? req : NULL);
	rlog_buf_unref(buf);
	return e.type;
}

void show_view(const struct rlog_view *view)
{
	pthread_mutex_lock(&loop);
	cb.view(cb_ctx, view);
	pthread_mutex_unlock(&loop);
	hand_over_notes();
}

void catch_up(void)
{
	pthread_mutex_lock(&loop);
	cb.caught_up(cb_ctx);
	pthread_mutex_unlock(&loop);
}

static void tick(void)
{
	pthread_mutex_lock(&loop);
	cb.tick(cb_ctx);
	pthread_mutex_unlock(&loop);
	hand_over_notes();
}

void lead(void)
{
	struct rlog_view view = {.role = RLOG_LEADER,
				 .ready = true,
				 .term = term_now,
				 .leader_id = SELF};

	while (!wrep_is_ready(w))
		usleep(500);
	show_view(&view);
	tick();
	while (!wrep_writers_may_begin(w))
		usleep(500);
}

uint64_t foreign_database(const char *name)
{
	struct wrep_entry e = {.type = WREP_ENTRY_CREATE, .mode = 0644};
	struct rlog_buf *buf;

	strcpy(e.name, name);
	buf = wrep_entry_encode(&e);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	return index_now;
}

/* ---- in the place of fusefs -------------------------------------------------------------------- */

pid_t locker;
_Atomic unsigned refused_sizes;

static int host_open(void *ctx, const char *name, int flags)
{
	int fd = openat(strstr(name, "-shm") ? shm_fd : dir_fd, name, flags | O_CLOEXEC, 0600);

	return fd < 0 ? -errno : fd;
}

void (*_Atomic on_invalidate)(struct wrep_file *file);

static void host_invalidate(void *ctx, struct wrep_file *file, uint64_t off, uint64_t len)
{
	void (*const notice)(struct wrep_file *) = on_invalidate;

	if (notice)
		notice(file);
}

static int host_settle(void *ctx, struct wrep_file *file, int fd)
{
	if (!refused_sizes)
		return 0;
	refused_sizes--;
	return -EAGAIN;
}

static pid_t host_process_of(void *ctx, pid_t tid)
{
	return tid;
}

static enum wrep_hold host_hold_of(void *ctx, pid_t tid, struct wrep_file *file)
{
	return tid == locker ? WREP_HOLD_POSIX : WREP_HOLD_OPEN;
}

static bool host_has_lock(void *ctx, pid_t tid, uint64_t number,
				const struct wrep_bytes *bytes, bool or_read)
{
	return false;
}

static bool host_has_ended(void *ctx, pid_t pid)
{
	return false;
}

static bool host_is_killed(void *ctx, pid_t tid)
{
	return false;
}

static pid_t host_lock_holder(void *ctx, struct wrep_file *file, uint64_t byte)
{
	return locker;
}

static bool host_is_write_locked(void *ctx, struct wrep_file *file, uint64_t byte)
{
	return host_lock_holder(ctx, file, byte);
}

static int host_watch_locks(void *ctx, uint64_t byte, bool on)
{
	return 0;
}

static void host_read_lock_calls(void *ctx)
{
}

static void host_wait_lock_calls(void *ctx, int timeout_ms)
{
	usleep(1000);
}

static uint64_t host_number_of(void *ctx, struct wrep_file *file)
{
	return 1;
}

static pid_t host_blocker(void *ctx, struct wrep_file *file, const struct wrep_bytes *bytes,
			  pid_t known, char out[WREP_PROCESS_SIZE])
{
	out[0] = 0;
	return 0;
}

static void host_fatal(void *ctx, const char *msg)
{
	snprintf(failure, sizeof(failure), "%s", msg);
}

static void host_log(void *ctx, char level, const char *line)
{
	if (level == 'E')
		snprintf(last_error, sizeof(last_error), "%s", line);
}

static void host_view(void *ctx, const struct rlog_view *view)
{
}

void op_done(struct wrep_op *op, int result)
{
	((struct op *)op)->result = result;
}

int wait_op(struct op *o)
{
	while (o->result == 1)
		usleep(500);
	return o->result;
}

static void attempt_done(struct wrep_op *op, int result)
{
	if (!wrep_request_waits(w, op->request, &result))
		op_done(op, result);
}

static void resume(struct wrep_request *request, int result)
{
	struct op *o = (struct op *)((char *)request - offsetof(struct op, request));

	if (result == WREP_AGAIN) {
		wrep_request_begin(w, request, &o->op);
		result = o->attempt(&o->op);
	}
	if (result != WREP_PENDING)
		attempt_done(&o->op, result);
}

static bool has_no_signal(struct wrep_request *request)
{
	return false;
}

void serve(struct op *o, int (*attempt)(struct wrep_op *op))
{
	*o = (struct op){.op.done = attempt_done, .result = 1, .attempt = attempt};
	o->request = (struct wrep_request){.resume = resume,
					   .has_signal = has_no_signal,
					   .arrived_ms = rlog_clock_ms()};
	resume(&o->request, WREP_AGAIN);
}

static struct opening {
	struct wrep_file *file;
	struct wrep_handle handle;
} opened[64];

static struct opening *unused_opening(int flags)
{
	size_t at = 0;

	while (opened[at].file)
		assert_true(++at < sizeof opened / sizeof *opened);
	opened[at].handle = (struct wrep_handle){.flags = flags};
	return &opened[at];
}

struct wrep_handle *handle_of(struct wrep_file *f)
{
	struct opening *opening;

	for (size_t at = 0; at < sizeof opened / sizeof *opened; at++)
		if (opened[at].file == f)
			return &opened[at].handle;
	opening = unused_opening(O_RDWR);
	opening->file = f;
	return &opening->handle;
}

/* Only the database file has transactions that belong to a handle. */
static struct wrep_handle of_side_file = {.flags = O_RDWR};

static struct wrep_op *through(struct wrep_file *f, struct wrep_op *op)
{
	op->handle = wrep_file_kind(f) == WREP_DB ? handle_of(f) : &of_side_file;
	return op;
}

int write_file(struct wrep_file *f, const void *buf, size_t len, uint64_t off, struct wrep_op *op)
{
	return wrep_file_write(f, buf, len, off, through(f, op));
}

int truncate_file(struct wrep_file *f, uint64_t size, struct wrep_op *op)
{
	return wrep_file_truncate(f, size, through(f, op));
}

int sync_file(struct wrep_file *f, struct wrep_op *op)
{
	return wrep_file_sync(f, through(f, op));
}

int flush_file(struct wrep_file *f, struct wrep_op *op)
{
	return wrep_file_flush(f, through(f, op));
}

struct wrep_file *create_file(const char *name, int flags)
{
	const struct wrep_new_file as = {.mode = 0644, .flags = flags | O_CREAT};
	struct opening *opening = unused_opening(as.flags);
	struct op o = {.op = {.done = op_done, .handle = &opening->handle}, .result = 1};

	assert_int_equal(wrep_create(w, name, &as, false, &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_CREATE);
	assert_int_equal(wait_op(&o), 0);
	opening->file = o.op.file;
	return o.op.file;
}

void look_for_journal(const char *database)
{
	struct op o = {.op = {.done = op_done, .tid = gettid()}, .result = 1};
	char name[WREP_PATH_MAX + 1];
	int rc;

	snprintf(name, sizeof name, "%s-journal", database);
	rc = wrep_side_asked_for(w, name, &o.op);
	assert_int_equal(rc == WREP_PENDING ? wait_op(&o) : rc, 0);
}

struct wrep_file *make_database(const char *name)
{
	struct wrep_file *f = create_file(name, AS_SQLITE);

	look_for_journal(name);
	return f;
}

void close_database(struct wrep_file *f)
{
	wrep_file_release(f, handle_of(f), false);
	for (size_t at = 0; at < sizeof opened / sizeof *opened; at++)
		if (opened[at].file == f)
			opened[at].file = NULL;
	wrep_file_unref(f);
}

int lock_for_writing(const char *database)
{
	struct flock reserved = {.l_type = F_WRLCK, .l_start = WREP_RESERVED_BYTE, .l_len = 1};
	const int fd = openat(dir_fd, database, O_RDWR | O_CLOEXEC);

	assert_true(fd >= 0);
	assert_int_equal(fcntl(fd, F_OFD_SETLK, &reserved), 0);
	return fd;
}

void fill_page(uint8_t *page, uint32_t pgno, uint8_t content)
{
	memset(page, content, PAGE);
	memcpy(page + 200, &pgno, sizeof(pgno));
	if (pgno != 1)
		return;
	memset(page, 0, 100);
	memcpy(page, "SQLite format 3", 16);
	page[16] = PAGE >> 8;
	page[18] = page[19] = 1; /* a rollback journal */
	page[27] = content;	 /* the change counter */
}

static struct wrep_file *kept_journal; /* between open_journal() and release_journal() */

struct wrep_file *open_journal(uint8_t pages)
{
	const uint8_t header[512] = {[19] = pages, [22] = sizeof header >> 8, [26] = PAGE >> 8};
	const struct wrep_new_file as = {.mode = 0644, .flags = AS_SQLITE | O_CREAT};
	struct op o = {.op.done = op_done, .result = 1};

	assert_int_equal(wrep_create(w, "a.db-journal", &as, false, &o.op), 0);
	assert_int_equal(write_file(o.op.file, header, sizeof header, 0, &o.op), 0);
	kept_journal = o.op.file;
	return o.op.file;
}

void release_journal(struct wrep_file *journal)
{
	wrep_file_release(journal, &of_side_file, false);
	of_side_file = (struct wrep_handle){.flags = O_RDWR};
	kept_journal = NULL;
}

int write_uncommitted(struct wrep_file *f, uint32_t pages, uint8_t content)
{
	static const uint8_t magic[8] = {0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7};
	const struct wrep_new_file as = {.mode = 0644, .flags = AS_SQLITE | O_CREAT};
	struct op create = {.op = {.done = op_done, .file = kept_journal}, .result = 1};
	uint8_t page[PAGE];
	int rc = 0;

	if (!kept_journal)
		assert_int_equal(wrep_create(w, "a.db-journal", &as, false, &create.op), 0);
	assert_int_equal(write_file(create.op.file, magic, sizeof(magic), 0, &create.op), 0);
	if (!kept_journal) {
		wrep_file_release(create.op.file, NULL, false);
		wrep_file_unref(create.op.file);
	}
	for (uint32_t pgno = 1; pgno <= pages && !rc; pgno++) {
		fill_page(page, pgno, content);
		rc = write_file(f, page, PAGE, (uint64_t)(pgno - 1) * PAGE, &create.op);
	}
	return rc;
}

int write_transaction(struct wrep_file *f, uint32_t pages, uint8_t content, struct op *o)
{
	*o = (struct op){.op.done = op_done, .result = 1};
	assert_int_equal(write_uncommitted(f, pages, content), 0);
	return wrep_unlink(w, "a.db-journal", &o->op);
}

void expect_content(const char *name, uint32_t pages, uint8_t content)
{
	int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC);
	uint8_t page[PAGE], wanted[PAGE];
	struct stat st;

	assert_int_equal(fstat(fd, &st), 0);
	assert_int_equal(st.st_size, (off_t)pages * PAGE);
	for (uint32_t pgno = 1; pgno <= pages; pgno++) {
		fill_page(wanted, pgno, content);
		assert_int_equal(pread(fd, page, PAGE, (off_t)(pgno - 1) * PAGE), PAGE);
		assert_memory_equal(page, wanted, PAGE);
	}
	close(fd);
}

/* ---- its life ------------------------------------------------------------------------------------- */

bool is_single;

void start(void)
{
	struct wrep_config config = {
		.data_fd = dir_fd,
		.state_fd = state_fd,
		.shm_fd = shm_fd,
		.replicates_files = true,
		.commit_interval_ms = 5000, /* the tests decide when a regular file is committed */
		.follow_writer = !is_single,
		.cluster_locks = !is_single,
		.log = {.id = SELF, .dir = "unused"},
		.host = {.mounted_open = host_open,
			 .invalidate = host_invalidate,
			 .settle = host_settle,
			 .process_of = host_process_of,
			 .hold_of = host_hold_of,
			 .has_lock = host_has_lock,
			 .is_killed = host_is_killed,
			 .has_ended = host_has_ended,
			 .lock_holder = host_lock_holder,
			 .is_write_locked = host_is_write_locked,
			 .watch_locks = host_watch_locks,
			 .read_lock_calls = host_read_lock_calls,
			 .wait_lock_calls = host_wait_lock_calls,
			 .number_of = host_number_of,
			 .blocker = host_blocker,
			 .fatal = host_fatal,
			 .log = host_log,
			 .view = host_view},
	};
	char errmsg[RLOG_ERRMSG_SIZE] = "";

	failure[0] = last_error[0] = 0;
	if (wrep_open(&w, &config, errmsg))
		fail_msg("%s", errmsg);
}

static void wipe(int fd)
{
	DIR *names = fdopendir(dup(fd));
	struct dirent *entry;

	rewinddir(names);
	while ((entry = readdir(names)))
		unlinkat(fd, entry->d_name, 0);
	closedir(names);
}

int setup(void **state)
{
	(void)state;
	alarm(300);
	wipe(dir_fd);
	wipe(shm_fd);
	wipe_state();
	index_now = 0;
	term_now = 1;
	start();
	catch_up();
	return 0;
}

int setup_single(void **state)
{
	is_single = true;
	return setup(state);
}

int teardown(void **state)
{
	(void)state;
	wrep_close(w);
	memset(opened, 0, sizeof opened);
	is_single = false;
	kept_journal = NULL;
	return failure[0] != 0;
}

/* What walrepl keeps of a database is named after its id, and every test has an id 1. */
void wipe_state(void)
{
	wipe(state_fd);
}

int replica_run(const char *name, const struct CMUnitTest *tests, size_t count)
{
	char shm[64], state[64];
	int rc;

	if (!mkdtemp(replica_dir))
		return 1;
	snprintf(shm, sizeof(shm), "%s-shm", replica_dir);
	snprintf(state, sizeof(state), "%s-state", replica_dir);
	if (mkdir(shm, 0700) || mkdir(state, 0700))
		return 1;
	dir_fd = open(replica_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	shm_fd = open(shm, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	state_fd = open(state, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	rc = _cmocka_run_group_tests(name, tests, count, NULL, NULL);
	rlog_buf_unref(snapshot);
	wipe(dir_fd);
	wipe(shm_fd);
	wipe(state_fd);
	rmdir(replica_dir);
	rmdir(shm);
	rmdir(state);
	return rc;
}
