/* One perf event for each CPU, with a ring of its own.
 *
 *   page 0                          pages 1 .. RING_PAGES
 *   perf_event_mmap_page            records: header | u32 pid, tid | u32 size, the tracepoint's own bytes
 *   data_tail (ours) .. data_head (the kernel's), which count bytes since the beginning
 *
 * Where in its bytes a field lies the kernel says in a file, beside the tracepoint's number. The file is in
 * tracefs; where nobody has mounted that, it is mounted for a moment, seen by nobody else.
 *
 * The kernel writes a record, and moves data_head, before the lock call returns (trace_posix_lock_inode() is
 * the last that posix_lock_inode() does). So whoever has heard of something that was done after a call has
 * returned, a write request for instance, finds the record of the call: the one caused the other, so memory
 * is ordered. Records of different CPUs are told in no order, and those of two processes may even be in the
 * inverse one: what releases a lock is recorded after somebody else may have got it.
 *
 * When a CPU goes offline the kernel switches its event off for good, and tells nobody. The event's "time enabled"
 * stands still from then on. So the waiting thread compares that time once a second, and opens a new event for each CPU
 * that is online and has no working one.
 */
#include "mount/locktrace.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/perf_event.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "clock.h"
#include "guarded.h"
#include "mount/kernel.h"

#define RING_PAGES \
	8u /* some 250 calls, on each CPU, before the thread that waits must have read them */
#define RECORD_BYTES_MAX 512u
#define FILTER_BYTES 256u
#define RENEW_MS 1000
#define TRACEPOINT "events/filelock/posix_lock_inode"
#define NOT_A_LOCK 8u /* FL_ACCESS: asks only (the kernel's filelock.h) */
#define BY_CLOSE 64u  /* FL_CLOSE */

/* Where a field lies in a record. */
struct field {
	unsigned offset, size;
};

struct layout {
	uint64_t id;
	struct field number, first, last, type, flags, result;
};

struct ring {
	int fd;				   /* -1: none */
	struct perf_event_mmap_page *head; /* NULL: none */
	uint64_t enabled_ns;		   /* the event's time at the last look */
};

#define NO_RING ((struct ring){.fd = -1})

struct fsd_lockrings {
	struct layout layout;
	char filter[FILTER_BYTES];
	uint64_t renew_ms; /* when to look for CPUs that have come online */
	size_t page_bytes;
	unsigned count;
	struct ring rings[];
};

struct fsd_locktrace {
	pthread_mutex_t lock; /* readers, one after the other; calls `each` */
	_Atomic bool on;
	struct fsd_lockrings *rings GUARDED_BY(lock);
	int waiter; /* an epoll of all rings; whoever calls on, off and wait */
	void (*each)(void *ctx, const struct wrep_lock_call *call);
	void *ctx;
};

/* ---- the tracepoint's description ------------------------------------------------------------- */

/* The file that describes the tracepoint: a descriptor, or -errno. */
static int open_format(void)
{
	const int fd = open("/sys/kernel/tracing/" TRACEPOINT "/format", O_RDONLY | O_CLOEXEC);

	return fd >= 0 ? fd : fsd_kernel_open_in("tracefs", TRACEPOINT "/format", O_RDONLY);
}

/* Parses " field:unsigned long i_ino; offset:16; size:8; signed:0;", if `name` is the last word before the first semicolon. */
static bool read_field(const char *line, const char *name, struct field *field)
{
	const char *end = strchr(line, ';'), *word = end;
	struct field found;

	if (!strstr(line, "field:") || !end)
		return false;
	while (word > line && word[-1] != ' ' && word[-1] != '*')
		word--;
	if ((size_t)(end - word) != strlen(name) || strncmp(word, name, strlen(name)) != 0 ||
	    sscanf(end, "; offset:%u; size:%u;", &found.offset, &found.size) != 2 ||
	    found.size > sizeof(uint64_t) || found.offset > RECORD_BYTES_MAX - found.size)
		return false;
	*field = found;
	return true;
}

static int read_layout(struct layout *out)
{
	/* Linux 6.9 has renamed some. */
	const struct {
		const char *name, *former;
		struct field *field;
	} wanted[] = {
		{"i_ino", "i_ino", &out->number},   {"fl_start", "fl_start", &out->first},
		{"fl_end", "fl_end", &out->last},   {"type", "fl_type", &out->type},
		{"flags", "fl_flags", &out->flags}, {"ret", "ret", &out->result},
	};
	int fd = open_format();
	unsigned long long id;
	char line[512];
	FILE *file;

	memset(out, 0, sizeof(*out));
	if (fd < 0)
		return fd;
	file = fdopen(fd, "r");
	if (!file) {
		close(fd);
		return -ENOMEM;
	}
	while (fgets(line, sizeof(line), file)) {
		if (sscanf(line, "ID: %llu", &id) == 1)
			out->id = id;
		for (size_t i = 0; i < sizeof(wanted) / sizeof(wanted[0]); i++)
			if (!read_field(line, wanted[i].name, wanted[i].field))
				read_field(line, wanted[i].former, wanted[i].field);
	}
	fclose(file);
	for (size_t i = 0; i < sizeof(wanted) / sizeof(wanted[0]); i++)
		if (!out->id || !wanted[i].field->size)
			return -EPROTO;
	return 0;
}

static uint64_t value_of(const uint8_t *bytes, struct field field)
{
	uint64_t value = 0;

	/* Reads the field at its own width, which is right for either byte order. */
	switch (field.size) {
	case 1:
		return bytes[field.offset];
	case 2: {
		uint16_t narrow;

		memcpy(&narrow, bytes + field.offset, sizeof(narrow));
		return narrow;
	}
	case 4: {
		uint32_t narrow;

		memcpy(&narrow, bytes + field.offset, sizeof(narrow));
		return narrow;
	}
	default:
		memcpy(&value, bytes + field.offset, field.size);
		return value;
	}
}

/* ---- reading ---------------------------------------------------------------------------------- */

struct sample {
	struct perf_event_header header;
	uint32_t pid, tid;
	uint32_t size;
	uint8_t bytes[RECORD_BYTES_MAX];
};

static void tell(struct fsd_locktrace *t, const struct sample *s) REQUIRES(t->lock)
{
	const struct layout *layout = &t->rings->layout;
	struct wrep_lock_call call = {
		.number = value_of(s->bytes, layout->number),
		.first = value_of(s->bytes, layout->first),
		.last = value_of(s->bytes, layout->last),
		.type = (int)value_of(s->bytes, layout->type),
		.is_close = value_of(s->bytes, layout->flags) & BY_CLOSE,
		.pid = (int32_t)s->pid > 0 ? (pid_t)s->pid : 0,
		.result = (int)value_of(s->bytes, layout->result),
	};

	if (!(value_of(s->bytes, layout->flags) & NOT_A_LOCK))
		t->each(t->ctx, &call);
}

static void read_ring(struct fsd_locktrace *t, struct ring *ring) REQUIRES(t->lock)
{
	const size_t size = RING_PAGES * t->rings->page_bytes;
	const uint8_t *data = (const uint8_t *)ring->head + t->rings->page_bytes;
	uint64_t head = __atomic_load_n(&ring->head->data_head, __ATOMIC_ACQUIRE);
	uint64_t tail = ring->head->data_tail;
	bool lost = false;

	while (tail < head) {
		struct sample s = {0};
		size_t at = tail % size, len;

		/* A header never wraps around, because every record is a multiple of 8 bytes long. */
		memcpy(&s.header, data + at, sizeof(s.header));
		if (s.header.size < sizeof(s.header) || s.header.size > head - tail) {
			lost = true;
			tail = head;
			break;
		}
		len = s.header.size < sizeof(s) ? s.header.size : sizeof(s);
		if (at + len > size) {
			memcpy(&s, data + at, size - at);
			memcpy((uint8_t *)&s + (size - at), data, len - (size - at));
		} else {
			memcpy(&s, data + at, len);
		}
		if (s.header.type == PERF_RECORD_SAMPLE)
			tell(t, &s);
		else
			lost = true; /* PERF_RECORD_LOST, or of throttling */
		tail += s.header.size;
	}
	__atomic_store_n(&ring->head->data_tail, tail, __ATOMIC_RELEASE);
	if (lost)
		t->each(t->ctx, NULL);
}

void fsd_locktrace_read(struct fsd_locktrace *t)
{
	if (!atomic_load(&t->on))
		return;
	pthread_mutex_lock(&t->lock);
	for (unsigned i = 0; t->rings && i < t->rings->count; i++)
		if (t->rings->rings[i].head)
			read_ring(t, &t->rings->rings[i]);
	pthread_mutex_unlock(&t->lock);
}

/* ---- on and off ------------------------------------------------------------------------------- */

struct fsd_locktrace *fsd_locktrace_new(void)
{
	struct fsd_locktrace *t = calloc(1, sizeof(*t));

	if (!t)
		return NULL;
	t->waiter = -1;
	pthread_mutex_init(&t->lock, NULL);
	return t;
}

/* Opens a disabled event. Each record ends a wait. A descriptor; -ENODEV: there is no such CPU now; -errno. */
static int open_event(const struct layout *layout, int cpu, const char *filter)
{
	struct perf_event_attr attr = {
		.type = PERF_TYPE_TRACEPOINT,
		.size = sizeof(attr),
		.config = layout->id,
		.sample_period = 1,
		.sample_type = PERF_SAMPLE_TID | PERF_SAMPLE_RAW,
		.read_format = PERF_FORMAT_TOTAL_TIME_ENABLED,
		.disabled = 1,
		.wakeup_events = 1,
	};
	const int fd = (int)syscall(SYS_perf_event_open, &attr, -1, cpu, -1, PERF_FLAG_FD_CLOEXEC);
	int rv;

	if (fd < 0)
		return -errno;
	if (ioctl(fd, PERF_EVENT_IOC_SET_FILTER, filter) == 0)
		return fd;
	rv = -errno;
	close(fd);
	return rv;
}

/* Opens and maps the ring of a CPU, and adds it to `waiter`. 0, or as open_event(). */
static int open_ring(const struct fsd_lockrings *r, int cpu, int waiter, struct ring *ring)
{
	const int fd = open_event(&r->layout, cpu, r->filter);
	struct epoll_event event = {.events = EPOLLIN};
	void *map;

	if (fd < 0)
		return fd;
	ring->fd = fd;
	map = mmap(NULL, (1 + RING_PAGES) * r->page_bytes, PROT_READ | PROT_WRITE, MAP_SHARED,
		   ring->fd, 0);
	if (map == MAP_FAILED)
		return -errno;
	ring->head = map;
	return epoll_ctl(waiter, EPOLL_CTL_ADD, ring->fd, &event) < 0 ? -errno : 0;
}

static void close_ring(const struct fsd_lockrings *r, struct ring *ring)
{
	if (ring->head)
		munmap(ring->head, (1 + RING_PAGES) * r->page_bytes);
	if (ring->fd >= 0)
		close(ring->fd);
	*ring = NO_RING;
}

static void close_rings(struct fsd_lockrings *r)
{
	for (unsigned i = 0; r && i < r->count; i++)
		close_ring(r, &r->rings[i]);
	free(r);
}

static int open_rings(const char *filter, int waiter, struct fsd_lockrings **out)
{
	const long cpus = sysconf(_SC_NPROCESSORS_CONF);
	struct fsd_lockrings *r = calloc(1, sizeof(*r) + (size_t)cpus * sizeof(r->rings[0]));
	unsigned opened = 0;
	int rv;

	if (!r)
		return -ENOMEM;
	r->page_bytes = (size_t)sysconf(_SC_PAGESIZE);
	r->renew_ms = rlog_clock_ms() + RENEW_MS;
	snprintf(r->filter, sizeof(r->filter), "%s", filter);
	rv = read_layout(&r->layout);
	for (long cpu = 0; cpu < cpus && !rv; cpu++) {
		struct ring *ring = &r->rings[r->count++];

		*ring = NO_RING;
		rv = open_ring(r, (int)cpu, waiter, ring);
		if (!rv)
			opened++;
		else if (rv == -ENODEV)
			rv = 0; /* renew() notices when it comes */
	}
	if (!rv && !opened)
		rv = -ENODEV;
	if (rv)
		close_rings(r);
	else
		*out = r;
	return rv;
}

int fsd_locktrace_on(struct fsd_locktrace *t, unsigned device, uint64_t byte,
		     void (*each)(void *ctx, const struct wrep_lock_call *call), void *ctx)
{
	char filter[FILTER_BYTES];
	struct fsd_lockrings *rings;
	int rv;

	if (t->waiter < 0)
		t->waiter = epoll_create1(EPOLL_CLOEXEC);
	if (t->waiter < 0)
		return -errno;
	snprintf(filter, sizeof(filter), "s_dev == %u && fl_start <= %llu && fl_end >= %llu",
		 device, (unsigned long long)byte, (unsigned long long)byte);
	rv = open_rings(filter, t->waiter, &rings);
	if (rv)
		return rv;
	/* Reading is turned on before recording, so that no record is older than what is set here. */
	pthread_mutex_lock(&t->lock);
	t->each = each;
	t->ctx = ctx;
	t->rings = rings;
	atomic_store(&t->on, true);
	pthread_mutex_unlock(&t->lock);
	for (unsigned i = 0; i < rings->count && !rv; i++)
		if (rings->rings[i].head && ioctl(rings->rings[i].fd, PERF_EVENT_IOC_ENABLE, 0) < 0)
			rv = -errno;
	if (rv)
		fsd_locktrace_off(t);
	return rv;
}

void fsd_locktrace_off(struct fsd_locktrace *t)
{
	struct fsd_lockrings *rings;

	pthread_mutex_lock(&t->lock);
	rings = t->rings;
	t->rings = NULL;
	atomic_store(&t->on, false);
	pthread_mutex_unlock(&t->lock);
	close_rings(rings);
}

int fsd_locktrace_check(void)
{
	struct fsd_lockrings r = {.filter = "s_dev == 0",
				  .page_bytes = (size_t)sysconf(_SC_PAGESIZE)};
	const int waiter = epoll_create1(EPOLL_CLOEXEC);
	struct ring ring = NO_RING;
	int rv = waiter < 0 ? -errno : read_layout(&r.layout);

	if (!rv)
		rv = open_ring(&r, sched_getcpu(), waiter, &ring);
	close_ring(&r, &ring);
	if (waiter >= 0)
		close(waiter);
	return rv;
}

int fsd_locktrace_check_rights(void)
{
	struct perf_event_attr attr = {.type = PERF_TYPE_SOFTWARE,
				       .size = sizeof(attr),
				       .config = PERF_COUNT_SW_DUMMY,
				       .disabled = 1};
	struct layout layout;
	int fd, rv = read_layout(&layout);

	if (rv)
		return rv;
	fd = (int)syscall(SYS_perf_event_open, &attr, -1, sched_getcpu(), -1, PERF_FLAG_FD_CLOEXEC);
	if (fd < 0)
		return -errno;
	close(fd);
	return 0;
}

void fsd_locktrace_free(struct fsd_locktrace *t)
{
	if (!t)
		return;
	fsd_locktrace_off(t);
	if (t->waiter >= 0)
		close(t->waiter);
	pthread_mutex_destroy(&t->lock);
	free(t);
}

/* ---- waiting, and CPUs that come online --------------------------------------------------------- */

static bool is_running(struct ring *ring)
{
	const uint64_t before_ns = ring->enabled_ns;
	struct {
		uint64_t count, enabled_ns;
	} now;

	if (!ring->head || read(ring->fd, &now, sizeof(now)) != sizeof(now))
		return false;
	ring->enabled_ns = now.enabled_ns;
	return now.enabled_ns != before_ns;
}

/* Gives the CPU a new ring, or none while it is offline. */
static void replace_ring(struct fsd_locktrace *t, struct fsd_lockrings *r, unsigned cpu)
{
	struct ring old = r->rings[cpu], fresh = NO_RING;

	if (open_ring(r, (int)cpu, t->waiter, &fresh) ||
	    ioctl(fresh.fd, PERF_EVENT_IOC_ENABLE, 0) < 0)
		close_ring(r, &fresh);
	if (!old.head && !fresh.head)
		return;
	pthread_mutex_lock(&t->lock);
	if (old.head)
		read_ring(t, &old);
	r->rings[cpu] = fresh;
	t->each(t->ctx, NULL); /* the CPU may have run without a ring */
	pthread_mutex_unlock(&t->lock);
	close_ring(r, &old);
}

/* Replaces the rings that have stopped. Only this thread changes the rings, so it may use them without the lock. */
static void renew(struct fsd_locktrace *t)
{
	struct fsd_lockrings *r;

	pthread_mutex_lock(&t->lock);
	r = t->rings;
	pthread_mutex_unlock(&t->lock);
	if (!r || rlog_clock_ms() < r->renew_ms)
		return;
	for (unsigned cpu = 0; cpu < r->count; cpu++)
		if (!is_running(&r->rings[cpu]))
			replace_ring(t, r, cpu);
	r->renew_ms = rlog_clock_ms() + RENEW_MS;
}

void fsd_locktrace_wait(struct fsd_locktrace *t, int timeout_ms)
{
	struct epoll_event events[16];
	int ready;

	do {
		const int ms = timeout_ms < 0 || timeout_ms > RENEW_MS ? RENEW_MS : timeout_ms;

		renew(t);
		ready = epoll_wait(t->waiter, events, 16, ms);
		if (timeout_ms > 0)
			timeout_ms -= ms;
	} while (ready == 0 && timeout_ms != 0);
	if (ready < 0 && errno != EINTR)
		return;
	fsd_locktrace_read(t);
}
