/* See links.h. */
#include "local/links.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include "local/inside.h"
#include "local/tree.h"
#include "scope.h"

int wrep_locals_choose_name(struct wrep *w, const char *name)
{
	struct wrep_locals *l = w->locals;
	struct wrep_local *one = NULL;
	struct stat st;
	LOCK_SCOPE(l->lock);

	if (l->linked.count && fstatat(l->fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0)
		one = wrep_local_linked(l, st.st_ino);
	if (one && wrep_local_switch_name(l, one, name))
		return -ENOMEM;
	if (!one || st.st_nlink == 1)
		return 0;
	one->anchor_fd = openat(l->fd, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	return one->anchor_fd < 0 ? -errno : 0;
}

static int link_on_disk(struct wrep_locals *l, struct wrep_local *one, const char *to)
{
	struct stat st;
	LOCK_SCOPE(l->lock);
	int rc = one->is_gone ? -ESTALE : wrep_local_make_dirs(l, to);

	if (rc)
		return rc;
	if (fstatat(l->fd, one->path, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
	    linkat(l->fd, one->path, l->fd, to, 0) < 0)
		return -errno;
	wrep_local_note_links(l, one, st.st_ino);
	return 0;
}

int wrep_local_link(struct wrep_file *f, const char *to)
{
	const int rc = link_on_disk(f->w->locals, f->local, to);

	if (rc)
		return rc;
	wrep_local_touch_parent(f->w, to);
	wrep_label_above(f->w, to);
	return 0;
}
