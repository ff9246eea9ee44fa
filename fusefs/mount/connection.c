/* See connection.h and libfuse/0010-*.patch. A held request is a copy of its bytes, and stays unanswered in the kernel.
 *
 * Over /dev/fuse, the readers stop, and later requests wait in the kernel. Over io_uring, the kernel fails a request that it
 * gives to an entry whose thread is ending. So every free entry is first plugged with a request that nobody waits for: the
 * reply to a FUSE_NOTIFY_RETRIEVE. The successor answers the plugs, which makes the entries its own.
 *
 * Saved, in the machine's byte order:   description | { struct saved | fuse_in_header | arg | payload } ...
 */
#include "mount/connection.h"

#include "mount/clone.h"
#include "mount/session.h"

static thread_local uint64_t runs_held_since_ms;

uint64_t fsd_connection_held_since_ms(void)
{
	return runs_held_since_ms;
}

#if FSD_LIBFUSE_IS_PATCHED
#include <fcntl.h>
#include <fuse_handover.h>
#include <linux/fuse.h>
#include <sched.h>
#include <string.h>
#include <sys/queue.h>
#include "base/carry.h"
#include "base/process.h"
#include "mount/kernel.h"
#include "mount/mountinfo.h"
#include "scope.h"
#include "whole.h"

#define VERSION 1
#define STANDSTILL_MS 30'000
#define LOOK_US 100
#define PLUG_BIT (1ULL << 61)	   /* in the number of a plug */
#define OVER_IO_URING (1ULL << 41) /* FUSE_OVER_IO_URING */
/* A retrieve needs a regular file that the kernel knows. This one exists only here. */
#define PLUG_FILE_ID 4
#define PLUG_FILE_NAME "4"

static_assert(PLUG_FILE_ID > FSD_STATUS_SOCKET_ID && PLUG_FILE_ID > FSD_BY_NUMBER_ID);

struct description {
	uint64_t version;
	struct fuse_agreement agreement;
};

struct saved {
	uint64_t buffers[2], since_ms;
	uint32_t arg_size, payload_size;
	int32_t qid;
	uint32_t is_interrupted;
};

static_assert(sizeof(struct description) == 88 && sizeof(struct saved) == 40);

struct held {
	TAILQ_ENTRY(held) link;
	pthread_t thread; /* that runs it, or 0 */
	uint64_t since_ms;
	struct fuse_raw raw;
	struct fuse_in_header in; /* the argument and the payload follow */
};

TAILQ_HEAD(held_list, held);

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct held_list list GUARDED_BY(lock) = TAILQ_HEAD_INITIALIZER(list);
static size_t held_count GUARDED_BY(lock);
static fsd_filter *filter GUARDED_BY(lock);
static void *filter_arg GUARDED_BY(lock);
static bool is_saving GUARDED_BY(lock);
static int plug_fd = -1;

/* ---- holding ------------------------------------------------------------------------------------ */

/* Appends a copy of `raw`. NULL: out of memory. */
static struct held *hold(const struct fuse_raw *raw, uint64_t since_ms) REQUIRES(lock)
{
	struct held *h = malloc(sizeof(*h) + raw->arg_size + raw->payload_size);
	char *arg;

	if (!h)
		return NULL;
	*h = (struct held){.since_ms = since_ms, .raw = *raw, .in = *raw->in};
	h->raw.in = &h->in;
	h->raw.arg = arg = memcpy(h + 1, raw->arg, raw->arg_size);
	h->raw.payload = arg + raw->arg_size;
	if (raw->payload_size)
		memcpy(arg + raw->arg_size, raw->payload, raw->payload_size);
	TAILQ_INSERT_TAIL(&list, h, link);
	held_count++;
	return h;
}

static void let_go(struct held *h) REQUIRES(lock)
{
	TAILQ_REMOVE(&list, h, link);
	held_count--;
}

static void answer(struct held *h, int error) REQUIRES(lock)
{
	let_go(h);
	fuse_reply_err(h->raw.req, error);
	free(h);
}

static bool is_wanted(const struct fuse_raw *raw) REQUIRES(lock)
{
	const struct fuse_in_header *in = raw->in;
	const bool is_name =
		in->opcode == FUSE_LOOKUP || in->opcode == FUSE_UNLINK || in->opcode == FUSE_RMDIR;

	return filter &&
	       filter(filter_arg,
		      &(struct fsd_arrival){in->opcode, in->nodeid, (pid_t)in->pid,
					    is_name && raw->qid >= 0 ? raw->payload : raw->arg});
}

/* Answers for a killed caller, as if it had ended just before this request. Not one that closes a file or releases a lock, and not
 * while saving: that would free an entry of a plugged ring. */
static void drop_if_killed(struct held *h) REQUIRES(lock)
{
	const uint32_t opcode = h->in.opcode;
	const struct fuse_lk_in *call = h->raw.arg;

	if (!is_saving && opcode != FUSE_FLUSH && opcode != FUSE_RELEASE &&
	    opcode != FUSE_RELEASEDIR &&
	    ((opcode != FUSE_SETLK && opcode != FUSE_SETLKW) || call->lk.type != F_UNLCK) &&
	    h->in.pid && fsd_process_has_fatal_signal((pid_t)h->in.pid))
		answer(h, EINTR);
}

static void interrupt(uint64_t unique) REQUIRES(lock)
{
	struct held *h;

	TAILQ_FOREACH(h, &list, link)
		if (h->in.unique == unique)
			break;
	if (!h)
		return;
	h->raw.is_interrupted = true;
	drop_if_killed(h);
}

static bool looks_for_plug_file(const struct fuse_raw *raw)
{
	return raw->qid >= 0 && raw->in->opcode == FUSE_LOOKUP &&
	       (raw->in->nodeid == PLUG_FILE_ID ||
		(raw->in->nodeid == FSD_BY_NUMBER_ID && !strcmp(raw->payload, PLUG_FILE_NAME)));
}

static bool take(const struct fuse_raw *raw)
{
	static const struct fuse_entry_param plug_file = {.ino = PLUG_FILE_ID,
							  .attr = {.st_ino = PLUG_FILE_ID,
								   .st_mode = S_IFREG,
								   .st_nlink = 1}};

	LOCK_SCOPE(lock);
	if (looks_for_plug_file(raw)) {
		fuse_reply_entry(raw->req, &plug_file);
		return true;
	}
	if (raw->in->opcode == FUSE_INTERRUPT) {
		interrupt(((const struct fuse_interrupt_in *)raw->arg)->unique);
		return false;
	}
	if (raw->in->opcode == FUSE_NOTIFY_REPLY ? !is_saving || raw->qid < 0
						 : !is_saving && !is_wanted(raw))
		return false;
	struct held *h = hold(raw, rlog_clock_ms());

	if (h)
		drop_if_killed(h); /* its interrupt may have overtaken it */
	else if (raw->in->opcode == FUSE_FORGET || raw->in->opcode == FUSE_BATCH_FORGET)
		fuse_reply_none(raw->req);
	else
		fuse_reply_err(raw->req, ENOMEM);
	return true;
}

static void *run(void *arg)
{
	const struct held *h = arg;

	runs_held_since_ms = h->since_ms;
	fuse_raw_dispatch(&h->raw);
	runs_held_since_ms = 0;
	return NULL;
}

/* With a cached -shm, a handler may wait for a page that a later request has locked. So each gets a thread. */
static void run_all(const struct fsd *fs, struct held_list *passed)
{
	struct held *h;

	TAILQ_FOREACH(h, passed, link)
		if (!fs->cached_shm || h->in.opcode == FUSE_FORGET ||
		    pthread_create(&h->thread, NULL, run, h)) {
			h->thread = 0;
			run(h);
		}
	for (struct held *next = TAILQ_FIRST(passed); (h = next);) {
		next = TAILQ_NEXT(h, link);
		if (h->thread)
			pthread_join(h->thread, NULL);
		free(h);
	}
}

static void use_plug_file(struct fsd *fs, int fd)
{
	fuse_session_kick_with(fsd_session_fuse(fs->session), fd < 0 ? 0 : PLUG_FILE_ID);
	if (plug_fd >= 0)
		close(plug_fd);
	plug_fd = fd;
}

void fsd_connection_filter(struct fsd *fs, fsd_filter *new_filter, void *arg)
{
	struct held_list passed = TAILQ_HEAD_INITIALIZER(passed);

	pthread_mutex_lock(&lock);
	filter = new_filter;
	filter_arg = arg;
	fuse_session_intercept(fsd_session_fuse(fs->session), filter ? take : NULL);
	for (struct held *h = TAILQ_FIRST(&list), *next; h && !is_saving; h = next) {
		next = TAILQ_NEXT(h, link);
		if (!is_wanted(&h->raw)) {
			let_go(h);
			TAILQ_INSERT_TAIL(&passed, h, link);
		}
	}
	pthread_mutex_unlock(&lock);
	run_all(fs, &passed);
	if (!new_filter)
		use_plug_file(fs, -1);
}

int fsd_connection_put_back(struct fsd *fs, fuse_req_t req, uint64_t since_ms, bool is_interrupted)
{
	struct fuse_raw raw = fuse_raw_of_lock(req);

	raw.is_interrupted = is_interrupted;
	LOCK_SCOPE(lock);
	struct held *h = filter ? hold(&raw, since_ms) : NULL;

	if (!h)
		return filter ? -ENOMEM : -EAGAIN;
	drop_if_killed(h);
	return 0;
}

bool fsd_connection_is_idle(struct fsd *fs)
{
	LOCK_SCOPE(lock);
	return fuse_session_busy(fsd_session_fuse(fs->session)) == held_count;
}

/* ---- the predecessor ---------------------------------------------------------------------------- */

/* The processors on which this thread could run. */
static cpu_set_t reachable_processors(void)
{
	cpu_set_t former, set;

	memset(&set, 0xff, sizeof(set));
	if (sched_getaffinity(0, sizeof(former), &former) ||
	    sched_setaffinity(0, sizeof(set), &set))
		return (cpu_set_t){};
	sched_getaffinity(0, sizeof(set), &set);
	sched_setaffinity(0, sizeof(former), &former);
	return set;
}

int fsd_connection_prepare(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE])
{
	struct fuse_session *se = fsd_session_fuse(fs->session);
	const cpu_set_t reachable = reachable_processors();
	int fd;

	if (!(fuse_session_agreement(se)->flags & OVER_IO_URING))
		return 0;
	if (CPU_COUNT(&reachable) != fsd_kernel_count_processors(true))
		return fsd_fail(
			errmsg, -EOPNOTSUPP,
			"FUSE over io_uring can be handed over only by a daemon that may run on "
			"every processor: widen its cpuset, or mount with --fuse-uring=off");
	fuse_session_intercept(se, take);
	fd = fsd_clone_open_file(fs->clone, PLUG_FILE_ID, O_PATH | O_CLOEXEC);
	if (fd < 0)
		return fsd_fail(errmsg, fd, "cannot prepare the rings of FUSE (%s): try again",
				strerror(-fd));
	use_plug_file(fs, fd);
	return 0;
}

int fsd_connection_describe(struct fsd *fs, int fd)
{
	const struct description d = {VERSION,
				      *fuse_session_agreement(fsd_session_fuse(fs->session))};

	return rlog_stream_write(fd, &d, sizeof(d));
}

/* The entries of a queue that have no held request. The queue grows no more. */
static size_t count_open_entries(struct fsd *fs, int qid)
{
	size_t count = fuse_session_fix_queue(fsd_session_fuse(fs->session), qid);
	const struct held *h;

	LOCK_SCOPE(lock);
	TAILQ_FOREACH(h, &list, link)
		count -= h->raw.qid == qid;
	return count;
}

/* A request goes to the queue of its sender's processor. Plugs for which no entry is left wait in the kernel. 0 or -errno. */
static int plug(struct fsd *fs, int qid)
{
	struct {
		struct fuse_out_header header;
		struct fuse_notify_retrieve_out arg;
	} message = {{.len = sizeof(message), .error = FUSE_NOTIFY_RETRIEVE},
		     {.nodeid = PLUG_FILE_ID}};
	uint64_t number = rlog_clock_ns(); /* above those of earlier plugs */
	size_t count = count_open_entries(fs, qid);
	cpu_set_t former, only = {};
	int rv = 0;

	CPU_SET(qid, &only);
	if (sched_getaffinity(0, sizeof(former), &former) ||
	    sched_setaffinity(0, sizeof(only), &only))
		return -errno;
	for (; count && !rv; count--) {
		message.arg.notify_unique = PLUG_BIT | ++number << 1;
		rv = write(fsd_session_device(fs->session), &message, sizeof(message)) < 0 ? -errno
											   : 0;
	}
	sched_setaffinity(0, sizeof(former), &former);
	return rv;
}

static bool waits_until(uint64_t until_ms)
{
	usleep(LOOK_US);
	return rlog_clock_ms() < until_ms;
}

/* 0 or -errno. The queues of offline processors get no requests, and need no plugs. */
static int stand_still(struct fsd *fs)
{
	const uint64_t until_ms = rlog_clock_ms() + STANDSTILL_MS;
	const cpu_set_t online = plug_fd < 0 ? (cpu_set_t){} : reachable_processors();
	struct fuse_session *se = fsd_session_fuse(fs->session);
	int rv = 0;

	pthread_mutex_lock(&lock);
	is_saving = true;
	pthread_mutex_unlock(&lock);
	fuse_session_intercept(se, take);
	while (!fsd_connection_is_idle(fs))
		if (!waits_until(until_ms))
			return -ETIMEDOUT;
	for (int qid = 0; qid < CPU_SETSIZE && !rv; qid++)
		rv = CPU_ISSET(qid, &online) ? plug(fs, qid) : 0;
	for (int qid = 0; qid < CPU_SETSIZE && !rv; qid++)
		while (CPU_ISSET(qid, &online) && count_open_entries(fs, qid))
			if (!waits_until(until_ms))
				return -ETIMEDOUT;
	while (!rv && !fuse_session_stop_readers(se))
		if (!waits_until(until_ms))
			return -ETIMEDOUT;
	return rv;
}

int fsd_connection_save(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE])
{
	int rv = stand_still(fs);

	if (!rv)
		rv = fsd_connection_describe(fs, fd);
	LOCK_SCOPE(lock);
	for (struct held *h = TAILQ_FIRST(&list); h && !rv; h = TAILQ_NEXT(h, link)) {
		const struct saved s = {{h->raw.buffers[0], h->raw.buffers[1]},
					h->since_ms,
					(uint32_t)h->raw.arg_size,
					(uint32_t)h->raw.payload_size,
					h->raw.qid,
					h->raw.is_interrupted};

		rv = rlog_stream_write(fd, &s, sizeof(s));
		if (!rv)
			rv = rlog_stream_write(fd, &h->in,
					       sizeof(h->in) + s.arg_size + s.payload_size);
	}
	if (rv)
		return fsd_fail(errmsg, rv,
				"cannot hand the FUSE connection over (%s): mount again",
				strerror(-rv));
	fsd_carry_fd("fuse_device", fsd_session_device(fs->session));
	fsd_carry_fd("fuse_plug_file", plug_fd);
	return 0;
}

/* ---- the successor ------------------------------------------------------------------------------ */

static int agree(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE])
{
	struct description d;

	if (read(fd, &d, sizeof(d)) != sizeof(d) || d.version != VERSION)
		return fsd_fail(errmsg, -EBADMSG,
				"this program cannot read the state of the running daemon's FUSE "
				"connection: umount, and mount again");
	fs->uring &= (d.agreement.flags & OVER_IO_URING) != 0;
	if ((fs->needs_uring && !fs->uring) ||
	    !fuse_session_agrees(fsd_session_fuse(fs->session), &d.agreement))
		return fsd_fail(
			errmsg, -EPROTO,
			"the mount would need other features of FUSE than it has, as after a "
			"change of --fuse-uring, --passthrough or --mode: umount, and mount again");
	return 0;
}

int fsd_connection_check(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE])
{
	fs->keeps_names = false; /* so INIT's handler starts no task */
	return agree(fs, fd, errmsg);
}

/* Holds the saved requests. 0 or -errno. */
static int read_held(int fd) REQUIRES(lock)
{
	struct saved s;
	ssize_t got;

	while ((got = read(fd, &s, sizeof(s))) == sizeof(s)) {
		const size_t size = sizeof(struct fuse_in_header) + s.arg_size + s.payload_size;
		AUTO_FREE struct fuse_in_header *in = malloc(size);

		if (in && read(fd, in, size) != (ssize_t)size)
			return -EBADMSG;
		if (!in || !hold(&(struct fuse_raw){NULL,
						    in,
						    in + 1,
						    (char *)(in + 1) + s.arg_size,
						    s.arg_size,
						    s.payload_size,
						    s.qid,
						    {s.buffers[0], s.buffers[1]},
						    s.is_interrupted},
				 s.since_ms))
			return -ENOMEM;
	}
	return got ? -EBADMSG : 0;
}

static int inherit(struct fsd *fs, int fd) REQUIRES(lock)
{
	int rv = read_held(fd);
	struct fuse_raw **raws = rv ? NULL : calloc(held_count + 1, sizeof(*raws));
	struct held *h, *next;
	size_t count = 0;

	if (!raws)
		return rv ? rv : -ENOMEM;
	TAILQ_FOREACH(h, &list, link)
		raws[count++] = &h->raw;
	rv = fuse_session_resume(fsd_session_fuse(fs->session), fsd_carried_fd("fuse_device"), raws,
				 count);
	free(raws);
	for (h = TAILQ_FIRST(&list); h && !rv; h = next) {
		next = TAILQ_NEXT(h, link);
		if (h->in.opcode == FUSE_NOTIFY_REPLY)
			answer(h, 0);
		else
			drop_if_killed(h);
	}
	return rv;
}

int fsd_connection_resume(struct fsd *fs, int fd, fsd_filter *new_filter, void *arg,
			  char errmsg[FSD_ERRMSG_SIZE])
{
	int rv = agree(fs, fd, errmsg);

	if (rv)
		return rv;
	fsd_session_note_uring(fs->session, fs->uring);
	use_plug_file(fs, fsd_carried_fd("fuse_plug_file"));
	fuse_session_intercept(fsd_session_fuse(fs->session), take);
	LOCK_SCOPE(lock);
	filter = new_filter;
	filter_arg = arg;
	rv = inherit(fs, fd);
	return rv ? fsd_fail(errmsg, rv, "cannot continue the FUSE connection (%s): mount again",
			     strerror(-rv))
		  : 0;
}

#else /* The distribution's libfuse. After a refusal, none of the rest is needed. */

int fsd_connection_prepare(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE])
{
	return fsd_fail(errmsg, -EOPNOTSUPP,
			"this dqlitefs is built with the system's libfuse, which cannot hand a "
			"connection over: umount, and mount again");
}

int fsd_connection_check(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE])
{
	return fsd_connection_prepare(fs, errmsg);
}

int fsd_connection_save(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE])
{
	return fsd_connection_prepare(fs, errmsg);
}

int fsd_connection_resume(struct fsd *fs, int fd, fsd_filter *filter, void *arg,
			  char errmsg[FSD_ERRMSG_SIZE])
{
	return fsd_connection_prepare(fs, errmsg);
}

void fsd_connection_filter(struct fsd *fs, fsd_filter *filter, void *arg)
{
}

int fsd_connection_put_back(struct fsd *fs, fuse_req_t req, uint64_t since_ms, bool is_interrupted)
{
	return -EAGAIN;
}

bool fsd_connection_is_idle(struct fsd *fs)
{
	return false;
}

int fsd_connection_describe(struct fsd *fs, int fd)
{
	return -EOPNOTSUPP;
}
#endif
