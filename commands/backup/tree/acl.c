/* See acl.h, and acl(5) for the rules. The kernel gives a list as an extended attribute: a version, and then entries of a tag,
 * permissions and an ID, all little-endian. */
#include "backup/tree/acl.h"

#include <endian.h>
#include <errno.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/xattr.h>

#define ALL 7U /* read, write and execute */

struct list {
	const struct posix_acl_xattr_entry *entries; /* valid until the next read_list() */
	size_t count;
};

/* Reads the entry's access control list. 0, also without a list; or -errno. */
static int read_list(const struct fsd_entry *e, struct list *out)
{
	static struct {
		struct posix_acl_xattr_header header;
		struct posix_acl_xattr_entry
			entries[XATTR_SIZE_MAX / sizeof(struct posix_acl_xattr_entry)];
	} value;
	char path[FSD_NAME_PATH_SIZE];
	const char *name = "system.posix_acl_access";
	/* The kernel allocates and clears as much as the caller offers, so the size comes first. */
	ssize_t len = e->read == fsd_entry_read_fd
			      ? fgetxattr(e->fd, name, NULL, 0)
			      : lgetxattr(fsd_name_path(e->dir_fd, e->name, path), name, NULL, 0);

	*out = (struct list){.entries = value.entries};
	if (len > 0)
		len = lgetxattr(fsd_name_path(e->dir_fd, e->name, path), name, &value,
				sizeof(value));
	if (len < 0)
		return errno == ENODATA || errno == EOPNOTSUPP ? 0 : -errno;
	if ((size_t)len > sizeof(value.header))
		out->count = ((size_t)len - sizeof(value.header)) / sizeof(value.entries[0]);
	return 0;
}

static unsigned tag_at(const struct list *l, size_t i)
{
	return le16toh(l->entries[i].e_tag);
}

/* The user or the group that an entry is about. */
static uint32_t id_at(const struct list *l, size_t i, const struct stat *st)
{
	return tag_at(l, i) == ACL_GROUP_OBJ ? st->st_gid : le32toh(l->entries[i].e_id);
}

/* What an entry for a named user or for any group allows under the mask. */
static unsigned allowed_at(const struct list *l, size_t i, const struct stat *st)
{
	return le16toh(l->entries[i].e_perm) & (st->st_mode >> 3) & ALL;
}

/* The mode that gives nobody more access than the list does. Without the list, a named user counts as the group or as the
 * others, and a member of a named group as the others. */
static mode_t narrowed(const struct list *l, const struct stat *st)
{
	unsigned group = (st->st_mode >> 3) & ALL, others = st->st_mode & ALL;

	for (size_t i = 0; i < l->count; i++) {
		const bool is_user = tag_at(l, i) == ACL_USER && id_at(l, i, st) != st->st_uid;

		if (is_user || tag_at(l, i) == ACL_GROUP_OBJ)
			group &= allowed_at(l, i, st);
		if (is_user || tag_at(l, i) == ACL_GROUP)
			others &= allowed_at(l, i, st);
	}
	return (st->st_mode & ~(mode_t)(S_IRWXG | S_IRWXO)) | group << 3 | others;
}

int fsd_acl_narrow(const struct fsd_entry *e, struct stat *st)
{
	struct list l;
	const int rv = read_list(e, &l);

	st->st_mode = narrowed(&l, st);
	return rv ? rv : l.count > 0;
}

bool fsd_acl_is_inherited(const struct fsd_entry *e)
{
	char path[FSD_NAME_PATH_SIZE];

	return S_ISDIR(e->st.st_mode) && lgetxattr(fsd_name_path(e->dir_fd, e->name, path),
						   "system.posix_acl_default", NULL, 0) > 0;
}

static bool has_same_attribute(int fd, int other_fd, const char *name)
{
	char value[1024], other[sizeof(value)];
	const ssize_t len = fgetxattr(fd, name, value, sizeof(value));
	const int error = errno;

	if (fgetxattr(other_fd, name, other, sizeof(other)) != len)
		return false;
	return len < 0 ? error == errno && (error == ENODATA || error == EOPNOTSUPP)
		       : !memcmp(value, other, (size_t)len);
}

bool fsd_acl_passes_on_the_same(int dir_fd, int other_fd)
{
	return has_same_attribute(dir_fd, other_fd, "system.posix_acl_default") &&
	       has_same_attribute(dir_fd, other_fd, "security.selinux");
}

static bool is_member(const struct fsd_acl_user *user, gid_t group)
{
	for (size_t i = 0; i < user->group_count; i++)
		if (user->groups[i] == group)
			return true;
	return false;
}

/* The permission bits that the list gives to a user who is not the owner. */
static unsigned allowed_by_list(const struct list *l, const struct stat *st,
				const struct fsd_acl_user *user)
{
	unsigned of_groups = 0;
	bool has_group = false;

	for (size_t i = 0; i < l->count; i++) {
		if (tag_at(l, i) == ACL_USER && id_at(l, i, st) == user->uid)
			return allowed_at(l, i, st);
		if ((tag_at(l, i) & (ACL_GROUP_OBJ | ACL_GROUP)) &&
		    is_member(user, id_at(l, i, st))) {
			of_groups |= allowed_at(l, i, st);
			has_group = true;
		}
	}
	return has_group ? of_groups : st->st_mode & ALL;
}

bool fsd_acl_is_needed(const struct fsd_entry *e, const struct fsd_acl_user *user)
{
	struct list l;
	mode_t mode;

	if (read_list(e, &l))
		return true;
	if (!l.count || (user && (!user->uid || user->uid == e->st.st_uid)))
		return false;
	mode = narrowed(&l, &e->st);
	if (user)
		return allowed_by_list(&l, &e->st, user) &
		       ~(is_member(user, e->st.st_gid) ? mode >> 3 : mode);
	for (size_t i = 0; i < l.count; i++)
		if ((tag_at(&l, i) & (ACL_USER | ACL_GROUP)) && (allowed_at(&l, i, &e->st) & ~mode))
			return true;
	return false;
}
