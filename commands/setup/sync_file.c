/* See sync_file.h. */
#include "setup/sync_file.h"

#include <fcntl.h>
#include <grp.h>
#include <openssl/evp.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include "base/paths.h"
#include "base/selinux.h"
#include "client/client.h"
#include "scope.h"
#include "setup/base/say.h"
#include "supervise/systemd/accounts.h"
#include "whole.h"

#define FILE_MAX_BYTES (8 << 20)
#define LINKS_MAX 40
#define FOLDER (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define DRAFT ".dqlitefs-sync~" /* neither a program's wildcard nor the comparison takes it */
#define ACCESS_LIST "system.posix_acl_access"

static bool only_root_writes(const struct stat *folder)
{
	return !folder->st_uid && !(folder->st_mode & (folder->st_gid ? 022 : 002));
}

/* A file's set-ID bits are never copied. */
static const char *rights_of(const struct stat *st)
{
	const struct passwd *user = getpwuid(st->st_uid);
	const struct group *group = getgrgid(st->st_gid);

	if (S_ISLNK(st->st_mode))
		return "";
	return fsd_setup_text("%s:%s:%o", user ? user->pw_name : fsd_setup_text("%u", st->st_uid),
			      group ? group->gr_name : fsd_setup_text("%u", st->st_gid),
			      st->st_mode & (S_ISDIR(st->st_mode) ? 07777 : 0777));
}

/* Replaces the folder `*fd` with its entry `name`. False with errno set. */
static bool enter(int *fd, const char *name, int flags, struct stat *st)
{
	AUTO_CLOSE const int above = *fd;

	*fd = openat(above, name, flags);
	return *fd >= 0 && !fstat(*fd, st);
}

static const char *path_of(int fd)
{
	return fsd_setup_text("/proc/self/fd/%d", fd);
}

static bool has_access_list(const char *path)
{
	return getxattr(path, ACCESS_LIST, NULL, 0) > 0;
}

/* ---- reading ------------------------------------------------------------------------------------ */

void fsd_sync_file_trace(const char *path, const char ***paths)
{
	char *rest = fsd_setup_text("%s", path), *at = fsd_setup_text("%s", ""), target[PATH_MAX];
	bool is_guarded = true;
	unsigned links = 0;
	struct stat st;

	for (const char *name; (name = strsep(&rest, "/"));) {
		char *next = fsd_setup_text("%s/%s", at, name);
		ssize_t len;

		if (!strcmp(name, "..") && at[0])
			*strrchr(at, '/') = '\0';
		if (fsd_strv_contains(FSD_STRV("", ".", ".."), name))
			continue;
		if (lstat(next, &st))
			return;
		if (S_ISDIR(st.st_mode)) {
			is_guarded &= only_root_writes(&st) && !has_access_list(next);
			at = next;
			continue;
		}
		fsd_strv_add_sorted(paths, next);
		len = readlink(next, target, sizeof(target));
		if (len <= 0 || st.st_uid || !is_guarded || ++links > LINKS_MAX)
			return;
		rest = fsd_setup_text("%.*s/%s", (int)len, target, rest ? rest : "");
		if (target[0] == '/')
			at[0] = '\0';
	}
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
/* Adds the content of the regular file that is open with O_PATH. Returns its obstacle, or NULL. */
static const char *read_content(int path_fd, size_t size, json_t *file)
{
	AUTO_FREE uint8_t *bytes = malloc(size + 1), *text = malloc(size / 3 * 4 + 5);
	AUTO_CLOSE const int fd = open(path_of(path_fd), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	const ssize_t len = bytes && text && fd >= 0 ? read(fd, bytes, size + 1) : -1;

	if (len < 0 || (size_t)len != size)
		return len < 0 ? strerror(errno) : "it is being written";
	EVP_EncodeBlock(text, bytes, (int)size);
	json_object_set_new(file, "content", json_string((char *)text));
	return NULL;
}

/* As read_content(), for an entry of any type. */
static const char *read_entry(int path_fd, const struct stat *st, json_t *file)
{
	char target[PATH_MAX] = "";

	json_object_set_new(file, "size", json_integer(st->st_size));
	if (S_ISREG(st->st_mode))
		return st->st_size > FILE_MAX_BYTES
			       ? "it is larger than 8 MiB"
			       : read_content(path_fd, (size_t)st->st_size, file);
	if (readlinkat(path_fd, "", target, sizeof(target) - 1) < 0)
		return "it is no regular file";
	json_object_set_new(file, "link", fsd_bytes_json(target));
	return st->st_uid ? "it is a link that root has not made" : NULL;
}

json_t *fsd_sync_file_read(const char *path)
{
	json_auto_t *file = json_pack("{s:[]}", "rights");
	AUTO_CLOSE int fd = open("/", FOLDER);
	const char *obstacle;
	struct stat st = {0};
	bool has_list = false;

	FSD_EACH_PART(name, path, "/") {
		if (S_ISLNK(st.st_mode))
			return json_pack("{s:s}", "obstacle", "one of its folders is a link");
		if (!enter(&fd, name, O_PATH | O_NOFOLLOW | O_CLOEXEC, &st))
			return errno == ENOENT ? json_null()
					       : json_pack("{s:s}", "obstacle", strerror(errno));
		json_array_append_new(fsd_at(file, "rights"), fsd_bytes_json(rights_of(&st)));
		has_list |= has_access_list(path_of(fd));
	}
	obstacle = read_entry(fd, &st, file);
	if (!obstacle && has_list)
		obstacle = "it or one of its folders has an access control list";
	if (obstacle)
		json_object_set_new(file, "obstacle", json_string(obstacle));
	return json_incref(file);
}

char *fsd_sync_file_content(const json_t *file, size_t *len)
{
	const char *text = fsd_string_at(file, "content");
	AUTO_FREE char *bytes = text ? malloc(strlen(text) + 1) : NULL;
	int padded;

	if (!bytes)
		return NULL;
	padded = EVP_DecodeBlock((uint8_t *)bytes, (const uint8_t *)text, (int)strlen(text));
	if (padded < (int)strlen(strchrnul(text, '=')))
		return NULL;
	*len = (size_t)padded - strlen(strchrnul(text, '='));
	bytes[*len] = '\0';
	return TAKE_POINTER(bytes);
}

/* ---- writing: each function returns the cause of its failure, or NULL --------------------------- */

static const char *give_rights(int fd, mode_t type, const char *rights)
{
	AUTO_STRV const char **parts = fsd_strv_split(rights, ":");
	const struct stat st = {.st_uid = fsd_account_look_up(false, fsd_strv_get(parts, 0)),
				.st_gid = fsd_account_look_up(true, fsd_strv_get(parts, 1)),
				.st_mode =
					type | (strtoul(fsd_strv_get(parts, 2), NULL, 8) & 07777)};

	/* This also refuses a bare number that is somebody's here. */
	if (strcmp(rights_of(&st), rights) != 0)
		return fsd_setup_text("this machine lacks the user %s or the group %s: create it",
				      fsd_strv_get(parts, 0), fsd_strv_get(parts, 1));
	/* A folder's owner can make new files inherit an access control list. */
	if ((has_access_list(path_of(fd)) && fremovexattr(fd, ACCESS_LIST)) ||
	    fchown(fd, st.st_uid, st.st_gid) || fchmod(fd, st.st_mode & 07777) || fsync(fd))
		return strerror(errno);
	return NULL;
}

/* Enters the folder `name`, which gets the `rights`. `*is_guarded` tells whether only root can rename entries of `*fd`. If not,
 * the folder may be any other that was renamed, so only an empty one is changed. */
static const char *make_folder(int *fd, const char *name, const char *rights, bool *is_guarded)
{
	const bool may_change = *is_guarded;
	const char *cause;
	struct stat st;

	if ((mkdirat(*fd, name, 0700) ? errno != EEXIST : fsync(*fd)) ||
	    !enter(fd, name, FOLDER, &st))
		return strerror(errno);
	*is_guarded &= only_root_writes(&st);
	if (!strcmp(rights_of(&st), rights))
		return NULL;
	if (!may_change && !fsd_path_is_empty(path_of(*fd)))
		return fsd_setup_text(
			"its folder %s has the owner and mode %s instead of %s: check it, and use chown and chmod",
			name, rights_of(&st), rights);
	cause = give_rights(*fd, S_IFDIR, rights);
	*is_guarded &= !fstat(*fd, &st) && only_root_writes(&st);
	return cause;
}

static const char *write_draft(int folder, const char *name, const json_t *file, const char *rights)
{
	size_t len = 0;
	AUTO_FREE char *target = fsd_bytes_of(fsd_at(file, "link"));
	AUTO_FREE char *bytes = fsd_sync_file_content(file, &len);
	AUTO_CLOSE int fd = -1;
	char replaced[NAME_MAX + 32];
	int rv;

	unlinkat(folder, DRAFT, 0);
	if (target)
		return symlinkat(target, folder, DRAFT) ? strerror(errno) : NULL;
	if (!bytes)
		return "its content has not arrived";
	fd = openat(folder, DRAFT, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	rv = fd < 0 ? -errno : rlog_write_all(fd, bytes, len, 0);
	snprintf(replaced, sizeof(replaced), "/proc/self/fd/%d/%s", folder, name);
	fsd_selinux_copy_label(replaced, fd);
	return rv ? strerror(-rv) : give_rights(fd, S_IFREG, rights);
}

// NOLINTEND(clang-analyzer-unix.Malloc)

static const char *replace(const char *top, const char *path, const json_t *file)
{
	AUTO_STRV const char **names = fsd_strv_split(path, "/");
	const size_t last = fsd_strv_length(names) - 1;
	const json_t *rights = fsd_at(file, "rights");
	AUTO_CLOSE int fd = open(top, FOLDER);
	const char *cause = NULL;
	bool is_guarded = true;

	for (size_t i = 0; !cause && i < last; i++)
		cause = make_folder(&fd, names[i], fsd_array_text(rights, i), &is_guarded);
	if (!cause)
		cause = write_draft(fd, names[last], file, fsd_array_text(rights, last));
	if (!cause && (renameat(fd, DRAFT, fd, names[last]) || fsync(fd)))
		cause = strerror(errno);
	if (cause)
		unlinkat(fd, DRAFT, 0);
	return cause;
}

static const char *remove_file(const char *path)
{
	AUTO_CLOSE const int fd =
		fsd_path_open(fsd_setup_text("%.*s", (int)(basename(path) - path), path), FOLDER);

	return (fd < 0 || unlinkat(fd, basename(path), 0) || fsync(fd)) && errno != ENOENT
		       ? strerror(errno)
		       : NULL;
}

bool fsd_sync_file_write(const char *top, const char *path, const json_t *file)
{
	const char *full = fsd_setup_text("%s%s", top[1] ? top : "", path);
	const char *cause = json_is_null(file) ? remove_file(full) : replace(top, path, file);

	if (cause)
		fsd_complain("cannot write %s: %s", full, cause);
	return !cause;
}
