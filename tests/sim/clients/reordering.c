/* See reordering.h. */
#include "clients/reordering.h"

#include <errno.h>
#include "clients/sys.h"
#include "seeds.h"

#define REORDER_REALLOC sim_realloc /* the memory is not the daemon's */
#include "../../rig/reorder.h"

/* A -wal that a process has opened. It stays in the list, since the process' leftovers outlast its descriptors. */
struct wal {
	struct wal *earlier;
	pid_t process;
	int fd;		    /* -1: closed */
	const void *thread; /* that wrote last */
	int error;	    /* of held frames, which SQLite has yet to learn */
	struct reorder reorder;
};

static struct wal *wals;

static uint32_t below(uint32_t n)
{
	return (uint32_t)(sim_random() % n);
}

/* Continues after a short write or EINTR, as SQLite does. */
static int write_all(void *ctx, const uint8_t *bytes, size_t len, uint64_t off)
{
	const struct wal *wal = ctx;

	for (size_t done = 0; done < len;) {
		const ssize_t rv = sys_pwrite(wal->fd, bytes + done, len - done, off + done);

		if (rv < 0 && rv != -EINTR)
			return (int)rv;
		done += rv > 0 ? (size_t)rv : 0;
	}
	return 0;
}

static struct wal *find(int fd)
{
	struct wal *wal = wals;

	while (wal && (wal->process != process_id() || wal->fd != fd))
		wal = wal->earlier;
	return wal;
}

void reordering_open(int fd, const char *path)
{
	const bool reorders =
		sim_setting("reorders", sim_seed() >= SIM_FIRST_REORDERING_SEED && sim_seed() % 2);
	const size_t len = strlen(path), suffix = strlen("-wal");
	struct wal *wal;

	if (!reorders || process_id() % 2 || len < suffix ||
	    strcmp(path + len - suffix, "-wal") != 0)
		return;
	wal = sim_alloc(sizeof(*wal));
	*wal = (struct wal){.earlier = wals, .process = process_id(), .fd = fd};
	wal->reorder = (struct reorder){.below = below, .write = write_all, .ctx = wal};
	wals = wal;
}

void reordering_close(int fd)
{
	struct wal *wal = find(fd);

	if (!wal)
		return;
	wal->fd = -1;
	wal->reorder.held_bytes = 0;
}

/* Returns the error of earlier frames once, or else `rv`. */
static int report(struct wal *wal, int rv)
{
	if (wal->error)
		rv = wal->error;
	wal->error = 0;
	return rv;
}

ssize_t reordering_write(int fd, const void *buf, size_t len, uint64_t off)
{
	struct wal *wal = find(fd);
	int rv;

	if (!wal)
		return sys_pwrite(fd, buf, len, off);
	sim_count("writes to a -wal that were reordered");
	for (const struct wal *other = wals; other; other = other->earlier)
		if (other->process == wal->process &&
		    other->reorder.leftovers_end > wal->reorder.leftovers_end)
			wal->reorder.leftovers_end = other->reorder.leftovers_end;
	wal->thread = thread_word();
	rv = report(wal, 0);
	if (!rv)
		rv = reorder_write(&wal->reorder, buf, len, off);
	return rv ? rv : (ssize_t)len;
}

int reordering_read(int fd, size_t len, uint64_t off)
{
	struct wal *wal = find(fd);

	/* SQLite would take the EIO of a read for damage. */
	return wal && report(wal, reorder_read(&wal->reorder, len, off)) ? -ESTALE : 0;
}

int reordering_flush(int fd)
{
	struct wal *wal = find(fd);

	return wal ? report(wal, reorder_flush(&wal->reorder)) : 0;
}

void reordering_lock(void)
{
	for (struct wal *wal = wals; wal; wal = wal->earlier)
		if (wal->process == process_id() && wal->thread == thread_word() &&
		    wal->reorder.held_bytes)
			wal->error = reorder_flush(&wal->reorder);
}
