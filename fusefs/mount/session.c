/* In the good case: a session is made and mounted (place.c), its loop runs in a thread of its own (which
 * starts the pool of /dev/fuse readers and, with io_uring, one thread per CPU), and INIT is answered.
 */
#include "mount/session.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include "base/log.h"
#include "base/selinux.h"
#include "base/stop.h"
#include "base/text.h"
#include "guarded.h"
#include "mount/numbers.h"

#define INIT_TIMEOUT_S 10
#define CACHED_SHM_THREADS 1024

struct fsd_session {
	struct fuse_session *fuse;
	pthread_t thread;
	bool started;
	_Atomic bool over_uring;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	bool init_done GUARDED_BY(lock);
	bool serves_shm GUARDED_BY(lock); /* as INIT said */
};

void fsd_session_init_done(struct fsd_session *s, bool serves_shm)
{
	pthread_mutex_lock(&s->lock);
	s->serves_shm = serves_shm;
	s->init_done = true;
	pthread_cond_broadcast(&s->changed);
	pthread_mutex_unlock(&s->lock);
}

void fsd_session_note_uring(struct fsd_session *s, bool uring)
{
	atomic_store(&s->over_uring, uring);
}

bool fsd_session_is_over_uring(struct fsd_session *s)
{
	return atomic_load(&s->over_uring);
}

int fsd_session_invalidate(struct fsd_session *s, uint64_t number, uint64_t off, uint64_t len)
{
	const int rv = fuse_lowlevel_notify_inval_inode(s->fuse, number, (off_t)off, (off_t)len);

	return s->fuse ? fsd_notify_result(fsd_session_device(s), rv) : -ENOTCONN;
}

int fsd_session_retrieve(struct fsd_session *s, uint64_t number, size_t len, void *cookie)
{
	return fuse_lowlevel_notify_retrieve(s->fuse, number, len, 0, cookie);
}

int fsd_session_store_zeros(struct fsd_session *s, uint64_t number, uint64_t off, uint64_t end)
{
	static char zeros[256u << 10];
	int rv = 0;

	while (!rv && off < end) {
		struct fuse_bufvec bytes =
			FUSE_BUFVEC_INIT(end - off < sizeof(zeros) ? end - off : sizeof(zeros));

		bytes.buf[0].mem = zeros;
		rv = fuse_lowlevel_notify_store(s->fuse, number, (off_t)off, &bytes, 0);
		off += bytes.buf[0].size;
	}
	return rv;
}

int fsd_session_fill(struct fsd_session *s, uint64_t number, uint64_t off, uint64_t end,
		     uint8_t byte)
{
	struct fuse_bufvec bytes = FUSE_BUFVEC_INIT(end - off);
	void *values = malloc(end - off);
	int rv;

	if (!values)
		return -ENOMEM;
	bytes.buf[0].mem = memset(values, byte, end - off);
	rv = fuse_lowlevel_notify_store(s->fuse, number, (off_t)off, &bytes, 0);
	free(values);
	return rv;
}

/* While the mount starts, libfuse's complaint becomes part of the one error line. Only the main
 * thread and the INIT request write it. */
static _Atomic bool is_starting;
static char complaint[256];

static void log_libfuse(enum fuse_log_level level, const char *format, va_list args)
{
	char line[256];

	vsnprintf(line, sizeof(line), format, args);
	if (atomic_load(&is_starting)) {
		/* The first line is the cause; it may come in pieces. */
		if (!strchr(complaint, '\n') && level <= FUSE_LOG_WARNING)
			FSD_APPEND(complaint, "%s", line);
		return;
	}
	line[strcspn(line, "\n")] = '\0';
	fsd_log(level <= FUSE_LOG_ERR	   ? 'E'
		: level <= FUSE_LOG_NOTICE ? 'W'
					   : 'I',
		"libfuse: %s", line);
}

const char *fsd_session_complaint(const char *otherwise)
{
	complaint[strcspn(complaint, "\n")] = '\0';
	return complaint[0] ? complaint : otherwise;
}

static int serve(struct fsd *fs)
{
#if FUSE_VERSION >= 312
	struct fuse_loop_config *config = fuse_loop_cfg_create();
	int rv;

	if (!config)
		return -ENOMEM;
	fuse_loop_cfg_set_clone_fd(config, 0);
	/* Threads start on demand. One has to be left for the -shm while others wait for it. */
	if (fs->cached_shm)
		fuse_loop_cfg_set_max_threads(config, CACHED_SHM_THREADS);
	rv = fuse_session_loop_mt(fs->session->fuse, config);
	fuse_loop_cfg_destroy(config);
	return rv;
#else
	return fuse_session_loop_mt(fs->session->fuse,
				    &(struct fuse_loop_config){.max_idle_threads = 10});
#endif
}

static void *session_main(void *arg)
{
	struct fsd *fs = arg;
	int rv;

	prctl(PR_SET_NAME, "fsd-session");
	rv = serve(fs);
	if (!fsd_stop_is_asked(fs->stop)) {
		fsd_log('E', "the kernel's connection ended error=%d: mount again", rv);
		fsd_stop_ask(fs->stop, 1);
	}
	return NULL;
}

/* "-ofsname=" and a path whose commas and backslashes do not end the option. */
static char *fsname_option(const char *path)
{
	static const char prefix[] = "-ofsname=";
	char *option = malloc(sizeof(prefix) + 2 * strlen(path)), *to;

	if (!option)
		return NULL;
	strcpy(option, prefix);
	to = option + strlen(option);
	for (; *path; path++) {
		if (*path == ',' || *path == '\\')
			*to++ = '\\';
		*to++ = *path;
	}
	*to = '\0';
	return option;
}

/* Take "ro" and "rw" out of the options. They apply to the mount that applications see (place.c). */
static int take_read_only(struct fuse_args *args, bool *read_only)
{
	static const struct fuse_opt words[] = {{"ro", 0, 1}, {"rw", 0, 0}, FUSE_OPT_END};
	int value = 0, rv = fuse_opt_parse(args, &value, words, NULL);

	*read_only = value;
	return rv;
}

/* The kernel refuses a label while SELinux is off, and a node must still start after such a reboot. */
static int drop_unusable_label(struct fuse_args *args)
{
	static const struct fuse_opt words[] = {{"context=", 0, 1}, FUSE_OPT_END};
	int has_label = 0;
	const int rv = fsd_selinux_has_policy() ? 0 : fuse_opt_parse(args, &has_label, words, NULL);

	if (has_label)
		fsd_log('W', "dqlitefs: SELinux is off, so the mount option context= is left out");
	return rv;
}

static struct fuse_session *session_new(struct fsd *fs, const struct fuse_lowlevel_ops *ops,
					const char *options)
{
	struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
	struct fuse_session *session = NULL;
	char *fsname = fsname_option(fs->data_path);
	char uring[64];

	snprintf(uring, sizeof(uring), "-oio_uring,io_uring_q_depth=%u", FSD_RING_DEPTH);
	/* Ours come last and win: fsname is how the other commands find the data directory. */
	if (fsname && !fuse_opt_add_arg(&args, "dqlitefs") &&
	    (!options || (!fuse_opt_add_arg(&args, "-o") && !fuse_opt_add_arg(&args, options))) &&
	    !drop_unusable_label(&args) && !take_read_only(&args, &fs->read_only) &&
	    !fuse_opt_add_arg(&args, fsname) &&
	    !fuse_opt_add_arg(&args, "-osubtype=dqlitefs,allow_other,default_permissions") &&
	    (!fs->uring || !fuse_opt_add_arg(&args, uring)))
		session = fuse_session_new(&args, ops, sizeof(*ops), fs);
	fuse_opt_free_args(&args);
	free(fsname);
	return session;
}

int fsd_session_prepare(struct fsd *fs, const struct fuse_lowlevel_ops *ops, const char *options,
			char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd_session *s = calloc(1, sizeof(*s));

	fuse_set_log_func(log_libfuse);
	atomic_store(&is_starting, true);
	if (s)
		s->fuse = session_new(fs, ops, options);
	atomic_store(&is_starting, false);
	if (!s || !s->fuse) {
		free(s);
		return fsd_fail(errmsg, -EINVAL,
				"cannot mount with '-o %s' (%s): remove the invalid option",
				options ? options : "", fsd_session_complaint("out of memory"));
	}
	pthread_mutex_init(&s->lock, NULL);
	pthread_cond_init(&s->changed, NULL);
	fs->session = s;
	return 0;
}

int fsd_session_mount(struct fsd_session *s, const char *where)
{
	int rv;

	atomic_store(&is_starting, true);
	rv = fuse_session_mount(s->fuse, where);
	atomic_store(&is_starting, false);
	return rv ? -EIO : 0;
}

struct fuse_session *fsd_session_fuse(const struct fsd_session *s)
{
	return s->fuse;
}

int fsd_session_device(const struct fsd_session *s)
{
	return fuse_session_fd(s->fuse);
}

static int wait_for_init(struct fsd_session *s)
{
	const uint64_t until_ns = rlog_clock_ns() + INIT_TIMEOUT_S * RLOG_NS_PER_S;
	int rv = 0;

	pthread_mutex_lock(&s->lock);
	while (!s->init_done && !rv)
		rv = rlog_cond_wait(&s->changed, &s->lock, until_ns);
	if (!rv && !s->serves_shm)
		rv = -EOPNOTSUPP;
	pthread_mutex_unlock(&s->lock);
	return rv;
}

int fsd_session_start(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd_session *s = fs->session;
	int rv = -pthread_create(&s->thread, NULL, session_main, fs);

	if (!rv) {
		s->started = true;
		rv = wait_for_init(s);
	}
	if (rv)
		return fsd_fail(
			errmsg, rv,
			rv == -EOPNOTSUPP
				? "the kernel refuses FUSE passthrough: mount with --passthrough=off"
				: "the kernel did not start the file system: see its log (dmesg)");
	return 0;
}

void fsd_session_stop(struct fsd *fs)
{
	struct fsd_session *s = fs->session;

	if (!s || !s->fuse)
		return;
	fuse_session_exit(s->fuse);
	if (s->started)
		pthread_join(s->thread, NULL);
	fuse_session_destroy(s->fuse); /* closes /dev/fuse: what is open now fails */
	s->fuse = NULL;
}
