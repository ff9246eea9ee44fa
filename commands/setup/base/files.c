/* See files.h. */
#include "setup/base/files.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <xxhash.h>
#include "base/text.h"
#include "client/safe_path.h"
#include "durable.h"
#include "scope.h"
#include "setup/base/say.h"

#define TEXT_MAX (256u << 10)
#define HEAD "# Written by dqlitefs setup, which keeps your edits. Checksum: "
#define BARE "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-./:,@[]"

const char *fsd_setup_file_read(const char *path)
{
	AUTO_FREE char *text = NULL;
	const int rv = fsd_text_read_file(path, TEXT_MAX, &text);

	errno = -rv;
	return rv ? NULL : fsd_setup_text("%s", text);
}

/* The directory of `path` with its slash, or ".". */
static const char *parent_of(const char *path)
{
	return strchr(path, '/') ? fsd_setup_text("%.*s", (int)(basename(path) - path), path) : ".";
}

int fsd_setup_parent_open(const char *path)
{
	const int fd = fsd_safe_path_open(parent_of(path), NULL);

	if (fd < 0)
		fsd_setup_fail("cannot use the directory %s: %s", parent_of(path), strerror(-fd));
	return fd < 0 ? -1 : fd;
}

/* Creates the directory `name` in `*fd`, and replaces `*fd` with it. 0 or -errno. */
static int make_and_enter(int *fd, const char *name)
{
	AUTO_CLOSE const int above = TAKE_FD(*fd);

	if ((mkdirat(above, name, 0755) && errno != EEXIST) || fsync(above))
		return -errno;
	*fd = openat(above, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	return *fd < 0 ? -errno : 0;
}

bool fsd_setup_make_parents(const char *path)
{
	char missing[PATH_MAX], *rest = missing;
	AUTO_CLOSE int fd = -1;
	int rv;

	if (fsd_setup_exists(parent_of(path)))
		return true;
	fd = fsd_safe_path_open(parent_of(path), missing);
	rv = fd < 0 ? fd : 0;
	for (const char *name; !rv && (name = strsep(&rest, "/"));)
		if (name[0])
			rv = make_and_enter(&fd, name);
	return !rv || fsd_setup_fail("cannot create %s: %s", parent_of(path), strerror(-rv));
}

bool fsd_setup_make_directory(const char *path, mode_t mode)
{
	AUTO_CLOSE const int above = fsd_setup_parent_open(path);
	struct stat st;

	if (above < 0)
		return false;
	if ((mkdirat(above, basename(path), mode) && errno != EEXIST) ||
	    fstatat(above, basename(path), &st, AT_SYMLINK_NOFOLLOW))
		return fsd_setup_fail("cannot create %s: %s", path, strerror(errno));
	return S_ISDIR(st.st_mode) ||
	       fsd_setup_fail("%s is a symbolic link or a file: move it away", path);
}

bool fsd_setup_file_write(const char *path, const char *text)
{
	const bool had_parent = fsd_setup_exists(parent_of(path));
	int rv;

	if (!fsd_setup_make_parents(path))
		return false;
	rv = rlog_replace_file(AT_FDCWD, fsd_setup_text("%s.setup-draft", path), path, text,
			       strlen(text));
	if (rv && !had_parent) /* no undo looks for the directory of a file that is missing */
		rmdir(parent_of(path));
	return !rv || fsd_setup_fail("cannot write %s: %s", path, strerror(-rv));
}

bool fsd_setup_file_remove(const char *path)
{
	int rv;

	unlink(fsd_setup_text("%s.setup-draft", path));
	rv = fsd_setup_exists(path) ? rlog_remove_file(AT_FDCWD, path) : 0;
	return !rv || fsd_setup_fail("cannot remove %s: %s", path, strerror(-rv));
}

bool fsd_setup_rename(const char *from, const char *to)
{
	AUTO_CLOSE const int from_fd = fsd_setup_parent_open(from);
	AUTO_CLOSE const int to_fd = from_fd < 0 ? -1 : fsd_setup_parent_open(to);

	if (to_fd < 0)
		return false;
	return (!renameat(from_fd, basename(from), to_fd, basename(to)) && !fsync(to_fd)) ||
	       fsd_setup_fail("cannot rename %s to %s: %s", from, to, strerror(errno));
}

bool fsd_setup_exists(const char *path)
{
	struct stat st;

	return !lstat(path, &st) || errno != ENOENT;
}

const char *fsd_setup_free_name(const char *path, const char *suffix)
{
	const char *name = fsd_setup_text("%s%s", path, suffix);
	struct stat st;

	for (unsigned number = 2; !lstat(name, &st); number++)
		name = fsd_setup_text("%s%s.%u", path, suffix, number);
	return name;
}

/* ---- configuration files ------------------------------------------------------------------------ */

const char *fsd_setup_conf_line(const char *name, const char *value)
{
	const char *words = "";

	if (!value)
		return "";
	if (value[0] && !value[strspn(value, BARE)])
		return fsd_setup_text("%s = %s\n", name, value);
	if (!strchr(value, '\''))
		return fsd_setup_text("%s = '%s'\n", name, value);
	if (!strchr(value, '"'))
		return fsd_setup_text("%s = \"%s\"\n", name, value);
	/* Only the words of OPTIONS can have both kinds of quotes. */
	for (const char *quote; (quote = strchr(value, '\'')); value = quote + 1)
		words = fsd_setup_text("%s%.*s'\"'\"'", words, (int)(quote - value), value);
	return fsd_setup_text("OPTIONS=%s%s '%s%s'\n", name[1] ? "--" : "-", name, words, value);
}

const char *fsd_setup_conf_checksum(const char *lines)
{
	return fsd_setup_text("%016llx", (unsigned long long)XXH64(lines, strlen(lines), 0));
}

static const char *head_for(const char *lines)
{
	return fsd_setup_text(HEAD "%s\n", fsd_setup_conf_checksum(lines));
}

enum fsd_setup_conf fsd_setup_conf_state(const char *path, const char *lines)
{
	const char *text = fsd_setup_file_read(path), *wanted = head_for(lines);
	const size_t len = strlen(wanted);
	bool is_edited;

	if (!text)
		return fsd_setup_exists(path) ? FSD_CONF_FOREIGN : FSD_CONF_MISSING;
	if (strncmp(text, HEAD, strlen(HEAD)) != 0 || strlen(text) < len)
		return FSD_CONF_FOREIGN;
	is_edited = strncmp(text, head_for(text + len), len) != 0;
	if (!strncmp(text, wanted, len))
		return is_edited ? FSD_CONF_CURRENT_EDITED : FSD_CONF_CURRENT;
	return is_edited ? FSD_CONF_OUTDATED_EDITED : FSD_CONF_OUTDATED;
}

static const char *const *lines_of(const char *text)
{
	return fsd_setup_list(fsd_strv_split(text, "\n"));
}

static const char *const *without(const char *const *lines, const char *const *unwanted)
{
	return fsd_setup_list(fsd_strv_difference(lines, unwanted));
}

/* Does the line `edit` name the option of setup's `line`, in any spelling of cli/config.h? */
static bool concerns(const char *edit, const char *line)
{
	char *words = fsd_setup_text("%.*s", (int)strcspn(edit, "#;"), edit);
	const char *name = fsd_setup_text("%.*s", (int)strcspn(line, " ="), line);

	for (char *c = words; (c = strchr(c, '_'));)
		*c = '-';
	FSD_EACH_PART(word, words, " \t\r=\"'")
		if (!strcasecmp(word + strspn(word, "-"), name))
			return true;
	return false;
}

const char *fsd_setup_conf_revise(const char *path, const char *before, const char *lines)
{
	const char *text = fsd_setup_file_read(path), *head = head_for(before);
	const char *const *old = lines_of(before), *const *new = lines_of(lines);
	const enum fsd_setup_conf state = fsd_setup_conf_state(path, lines);
	const char *const *present, *const *added, *const *deleted;

	if (text && state == FSD_CONF_CURRENT_EDITED)
		return text;
	if (!text || state != FSD_CONF_OUTDATED_EDITED)
		return fsd_setup_text("%s%s", head_for(lines), lines);
	if (strncmp(text, head, strlen(head)) != 0) {
		fsd_setup_fail("these options change %s, which has been edited: move it away, run "
			       "setup again, and repeat your edits",
			       path);
		return NULL;
	}
	present = lines_of(text + strlen(head));
	added = without(without(present, old), new);
	deleted = without(without(old, present), without(old, new));
	FSD_EACH_OWNED(change, fsd_strv_concat(without(old, new), without(new, old)))
		FSD_EACH_OWNED(edit, fsd_strv_concat(added, deleted))
			if (concerns(edit, change)) {
				fsd_setup_fail(
					"these options change '%.*s' in %s, where it has been edited: take that edit back, and repeat this command",
					(int)strcspn(change, " ="), change, path);
				return NULL;
			}
	text = head_for(lines);
	FSD_EACH_OWNED(line, fsd_strv_concat(without(new, deleted), added))
		text = fsd_setup_text("%s%s\n", text, line);
	return text;
}

bool fsd_setup_conf_write(const char *path, const char *lines)
{
	return fsd_setup_file_write(path, fsd_setup_text("%s%s", head_for(lines), lines));
}
