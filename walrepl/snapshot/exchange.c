/* See exchange.h. */
#include "snapshot/exchange.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "local/tree.h"

enum step { FROM_TO_SPARE, TO_TO_FROM, SPARE_TO_TO, DONE };

/* What is at `path`: 'd', 'f', '-' for nothing, or -errno. */
static int kind_of(int fd, const char *path)
{
	struct stat st;

	if (fstatat(fd, path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT || errno == ENOTDIR ? '-' : -errno;
	return S_ISDIR(st.st_mode) ? 'd' : 'f';
}

/* The directory with the spare name of the tree `fd`. */
static int spare_fd(const struct wrep *w, int fd)
{
	return fd == w->config.data_fd ? w->config.state_fd : fd;
}

/* The step that the exchange needs next in the tree `fd`: an enum step, or -errno. */
static int next_step(struct wrep *w, int fd, const struct wrep_move *m)
{
	int kind = kind_of(spare_fd(w, fd), WREP_SPARE_NAME);

	if (kind < 0 || kind == '-')
		return kind < 0 ? kind : DONE;
	kind = kind_of(fd, m->from);
	if (kind < 0 || kind == '-')
		return kind < 0 ? kind : TO_TO_FROM;
	kind = kind_of(fd, m->to);
	if (kind < 0 || kind == '-')
		return kind < 0 ? kind : SPARE_TO_TO;
	return FROM_TO_SPARE;
}

static int rotate(struct wrep *w, int fd, const struct wrep_move *m)
{
	/* Step n renames place n + 1 to place n. */
	const char *const paths[] = {WREP_SPARE_NAME, m->from, m->to, WREP_SPARE_NAME};
	const int fds[] = {spare_fd(w, fd), fd, fd, spare_fd(w, fd)};
	int step = next_step(w, fd, m);
	int rc = step < 0 ? step : 0;

	for (; !rc && step < DONE; step++) {
		const struct wrep_move one = {.from = paths[step + 1], .to = paths[step]};

		if (fd == wrep_locals_fd(w))
			rc = wrep_locals_exchange_step(w, &one);
		else if (renameat(fds[step + 1], one.from, fds[step], one.to) < 0)
			rc = -errno;
	}
	return rc;
}

/* The plain move that an exchange comes to in a tree that has only `from`, or else only `to`. */
static struct wrep_move one_way(const struct wrep_move *m, bool has_from)
{
	return wrep_move_for(has_from ? m->from : m->to, m);
}

static int exchange_in(struct wrep *w, int fd, const struct wrep_move *m, bool has_from,
		       bool has_to)
{
	const struct wrep_move one = one_way(m, has_from);

	if (has_from == has_to)
		return has_from ? rotate(w, fd, m) : 0;
	if (fd == wrep_locals_fd(w))
		return wrep_locals_move(w, &one);
	return renameat(fd, one.from, fd, one.to) == 0 || errno == ENOENT ? 0 : -errno;
}

int wrep_exchange_files(struct wrep *w, const struct wrep_move *m,
			const struct wrep_exchange_plan *plan)
{
	const char *kinds = plan->kinds;
	const bool from_is_dir = kinds[0] == 'd', to_is_dir = kinds[1] == 'd';
	int rc = 0;

	/* Only this rename needs a new entry in a directory. It comes first, so that a full disk stops it before any change. */
	if (from_is_dir != to_is_dir)
		rc = exchange_in(w, wrep_locals_fd(w), m, from_is_dir, to_is_dir);
	if (!rc)
		rc = exchange_in(w, w->config.data_fd, m, kinds[0] != '-', kinds[1] != '-');
	if (!rc)
		rc = exchange_in(w, w->config.shm_fd, m, from_is_dir, to_is_dir);
	return !rc && from_is_dir && to_is_dir ? rotate(w, wrep_locals_fd(w), m) : rc;
}

/* Makes the spare name an empty file or directory. One of that kind stays: an earlier attempt's note may be in force. */
static int make_placeholder(int at_fd, int kind)
{
	const int present = kind_of(at_fd, WREP_SPARE_NAME);
	int fd;

	if (present < 0 || present == kind)
		return present < 0 ? present : 0;
	if (present != '-' &&
	    unlinkat(at_fd, WREP_SPARE_NAME, present == 'd' ? AT_REMOVEDIR : 0) < 0)
		return -errno;
	if (kind == 'd')
		return mkdirat(at_fd, WREP_SPARE_NAME, 0700) < 0 ? -errno : 0;
	fd = openat(at_fd, WREP_SPARE_NAME, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	return fd < 0 || close(fd) < 0 ? -errno : 0;
}

int wrep_exchange_prepare(struct wrep *w, const struct wrep_move *m,
			  struct wrep_exchange_plan *plan)
{
	const int from = kind_of(w->config.data_fd, m->from);
	const int to = kind_of(w->config.data_fd, m->to);
	const struct wrep_move one = one_way(m, from == 'd');
	int rc;

	if (from < 0 || to < 0)
		return from < 0 ? from : to;
	*plan = (struct wrep_exchange_plan){{(char)from, (char)to}};
	rc = from == '-' || to == '-' ? 0 : make_placeholder(w->config.state_fd, from);
	if (rc || (from != 'd' && to != 'd'))
		return rc;
	if (from != to)
		return wrep_locals_prepare_move(w, &one);
	/* Both trees are made now, so that a new local file cannot change the plan. */
	rc = wrep_locals_make_tree(w, m->from);
	if (!rc)
		rc = wrep_locals_make_tree(w, m->to);
	if (!rc)
		rc = make_placeholder(wrep_locals_fd(w), 'd');
	return rc ? rc : make_placeholder(w->config.shm_fd, 'd');
}

bool wrep_exchange_is_untouched(struct wrep *w, const struct wrep_move *m,
				const struct wrep_exchange_plan *plan)
{
	const bool from_is_dir = plan->kinds[0] == 'd', to_is_dir = plan->kinds[1] == 'd';

	if (from_is_dir != to_is_dir && wrep_locals_may_be_below(w, one_way(m, from_is_dir).to))
		return false;
	return next_step(w, w->config.data_fd, m) == FROM_TO_SPARE;
}

int wrep_exchange_abandon(struct wrep *w, const struct wrep_move *m)
{
	const int fd = wrep_locals_fd(w);

	if (unlinkat(w->config.state_fd, WREP_SPARE_NAME, 0) < 0)
		wrep_remove_tree(w->config.state_fd, WREP_SPARE_NAME);
	if (unlinkat(fd, WREP_SPARE_NAME, AT_REMOVEDIR) == 0 || errno == ENOENT)
		return 0;
	return rotate(w, fd, m); /* the labels tell a snapshot transfer whose trees these are */
}
