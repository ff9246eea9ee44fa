/* Takes over the local files that earlier releases have left in a data directory. No daemon serves it meanwhile.
 *
 * Those releases kept a -wal or -journal that a program had copied into the mount as an orphaned side file, to play it into
 * its database. Its note (note.c) is one of:
 *
 *   copied INDEX NAME                                                it waits for its database
 *   played INDEX COMMIT BYTES ID VERSION SUM_BEFORE SUM_AFTER NAME   a further copy of its database would lack it
 *
 * Such a file may be the only place of its rows. It is converted in these steps:
 *
 *   1. If the data directory has a database of its name, that is copied to overwritten-K/. If the name is free and the file
 *      waits, the file is copied to local/. The mount then still shows it, and refuses a database without it (orphan.h).
 *   2. The file is renamed to overwritten-K/NAME, with the lowest K under which that name is free.
 *   3. The note is removed.
 *
 * Each step is durable before the next, and can be repeated. The report is made from what is saved, so a kill loses no line.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/attr.h"
#include "base/io.h"
#include "durable.h"
#include "local/inside.h"
#include "local/walk.h"
#include "locals.h"
#include "pages/playback.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"

#define SAVED_PREFIX "overwritten-"
#define DRAFT "overwritten~"

/* ---- files and directories ------------------------------------------------------------------------ */

static bool exists(int dir_fd, const char *name)
{
	return faccessat(dir_fd, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

static bool is_database(int fd)
{
	uint8_t head[WREP_MAGIC_BYTES];

	return !rlog_read_exact(fd, head, sizeof head, 0) &&
	       wrep_first_bytes(head, sizeof head, 0) == WREP_CONTENT_DATABASE;
}

/* Copies a file durably, with its owner, mode and times, unless `dir_fd` has that name. 0 or -errno. */
static int copy(int state_fd, int from, int dir_fd, const char *name)
{
	struct stat st;
	off_t off = 0;
	ssize_t len;
	int fd, rc;

	if (exists(dir_fd, name))
		return 0;
	rc = fstat(from, &st) < 0 ? -errno : wrep_ask_room(state_fd, (uint64_t)st.st_size);
	fd = rc ? rc : rlog_draft_open(state_fd, DRAFT);
	if (fd < 0)
		return fd;
	while ((len = sendfile(fd, from, &off, 1 << 30)) > 0)
		continue;
	rc = len < 0 ? -errno : wrep_attr_own(fd, st.st_mode & 0777, st.st_uid, st.st_gid);
	if (!rc && futimens(fd, (struct timespec[]){st.st_atim, st.st_mtim}) < 0)
		rc = -errno;
	rc = rlog_sync_and_close(fd, rc);
	if (!rc && (renameat(state_fd, DRAFT, dir_fd, name) < 0 || fsync(dir_fd) < 0))
		rc = -errno;
	if (rc)
		unlinkat(state_fd, DRAFT, 0);
	return rc;
}

/* ---- copied side files ---------------------------------------------------------------------------- */

struct copied {
	char backing[NOTE_NAME_SIZE];
	char name[WREP_PATH_MAX +
		  1]; /* in the mount; that of the backing file if the note has none */
	char base[WREP_PATH_MAX + 1]; /* of its database, or "" */
	bool is_void;		      /* it is empty, or a -shm */
	bool waits;		      /* it holds a transaction, and no file has the name `base` */
	uint64_t bytes;
};

/* The name in a note that is not "left", or NULL. A directory that is being exchanged has no name in the mount. */
static const char *name_in(const char *text)
{
	uint64_t number;
	const char *rest = wrep_local_parse_number(text, "played ", &number);

	if (!rest)
		rest = wrep_local_parse_number(text, "copied ", &number);
	else
		for (int i = 0; rest && i < 6; i++)
			rest = wrep_local_parse_number(rest, " ", &number);
	if (!rest || *rest++ != ' ')
		return NULL;
	if (!wrep_names_path_valid(rest, strlen(rest)))
		rest = wrep_local_last_part(rest);
	return wrep_names_path_valid(rest, strlen(rest)) ? rest : NULL;
}

/* Fills `c` from its note's `text`, and from the content `fd`. 0 or -errno. */
static int describe(const struct wrep_migration *m, struct copied *c, const char *text, int fd)
{
	const char *name = name_in(text);
	enum wrep_kind kind = WREP_DB;
	struct stat st;
	int rc;

	if (fstat(fd, &st) < 0)
		return -errno;
	(void)snprintf(c->name, sizeof c->name, "%s", name ? name : c->backing);
	c->bytes = (uint64_t)st.st_size;
	if (!wrep_names_split(c->name, &kind, c->base) ||
	    (kind != WREP_WAL && kind != WREP_JOURNAL))
		c->base[0] = '\0';
	c->is_void = !c->bytes || kind == WREP_SHM;
	if (!c->base[0] || text[0] != 'c' || exists(m->data_fd, c->base))
		return 0;
	rc = wrep_playback_holds(&(struct wrep_input){.fd = fd}, kind == WREP_WAL);
	c->waits = rc > 0;
	return rc < 0 ? rc : 0;
}

/* Step 1 for a file that waits. A local file that has its name, or that of a directory above it, stays. */
static int show(const struct wrep_migration *m, const struct copied *c, int fd)
{
	AUTO_CLOSE const int dir_fd =
		wrep_local_enter_parent(m->state_fd, LOCAL_TREE, c->name, true);

	if (dir_fd < 0)
		return dir_fd == -ENOTDIR ? 0 : dir_fd;
	return copy(m->state_fd, fd, dir_fd, wrep_local_last_part(c->name));
}

/* Step 1 for any other file. Without room the database is left out: it is not at risk. */
static int save_database(const struct wrep_migration *m, const struct copied *c, int saved_fd)
{
	AUTO_CLOSE const int dir_fd = wrep_local_enter_parent(m->data_fd, ".", c->base, false);
	AUTO_CLOSE const int fd =
		dir_fd < 0 ? -1 : openat(dir_fd, wrep_local_last_part(c->base), WREP_LOCAL_READ);
	const int rc = fd >= 0 && is_database(fd)
			       ? copy(m->state_fd, fd, saved_fd, wrep_local_last_part(c->base))
			       : 0;

	return rc == -ENOSPC ? 0 : rc;
}

int wrep_local_open_saved(int state_fd, const char *name, char top[NOTE_NAME_SIZE])
{
	for (unsigned k = 1;; k++) {
		(void)snprintf(top, NOTE_NAME_SIZE, SAVED_PREFIX "%u", k);
		AUTO_CLOSE int fd = wrep_local_enter_parent(state_fd, top, name, true);

		if (fd < 0 ? fd != -ENOTDIR : !exists(fd, wrep_local_last_part(name)))
			return TAKE_FD(fd);
	}
}

/* Steps 1 and 2. 0 or -errno. */
static int save(const struct wrep_migration *m, const struct copied *c, int fd)
{
	char top[NOTE_NAME_SIZE];
	AUTO_CLOSE const int dir_fd = wrep_local_open_saved(m->state_fd, c->name, top);

	if (dir_fd < 0)
		return dir_fd;
	const int rc = c->waits ? show(m, c, fd) : save_database(m, c, dir_fd);

	if (!rc && (fsync(fd) < 0 ||
		    renameat(m->state_fd, c->backing, dir_fd, wrep_local_last_part(c->name)) < 0 ||
		    fsync(dir_fd) < 0))
		return -errno;
	return rc;
}

/* Converts the file of `note`, unless a database has left it. A check adds to `*needed_bytes` instead. 0 or -errno. */
static int convert(const struct wrep_migration *m, const char *note, uint64_t *needed_bytes)
{
	char text[NOTE_BYTES];
	struct copied c = {0};
	int rc = wrep_local_read_note(m->state_fd, note, text);

	if (rc || strncmp(text, NOTE_WORD, strlen(NOTE_WORD)) == 0)
		return rc;
	(void)snprintf(c.backing, sizeof c.backing, "%.*s",
		       (int)(strlen(note) - strlen(NOTE_SUFFIX)), note);
	AUTO_CLOSE const int fd = openat(m->state_fd, c.backing, WREP_LOCAL_READ);

	if (fd < 0)
		rc = errno == ENOENT ? 0 : -errno;
	else
		rc = describe(m, &c, text, fd);
	if (!rc && m->only_checks) {
		*needed_bytes += c.waits ? c.bytes : 0;
		if (faccessat(m->state_fd, ".", W_OK, AT_EACCESS) < 0)
			return -errno;
		return c.waits ? wrep_ask_room(m->state_fd, *needed_bytes) : 0;
	}
	if (!rc && fd >= 0)
		rc = c.is_void ? rlog_remove_file(m->state_fd, c.backing) : save(m, &c, fd);
	return rc ? rc : rlog_remove_file(m->state_fd, note);
}

/* ---- the report ----------------------------------------------------------------------------------- */

struct listing {
	const struct wrep_migration *m;
	const char *top; /* local or overwritten-K */
};

static const char *describe_saved(int dir_fd, const char *path)
{
	AUTO_CLOSE const int fd = openat(dir_fd, wrep_local_last_part(path), WREP_LOCAL_READ);

	if (fd >= 0 && is_database(fd))
		return "saved this node's version of a database beside a copied side file, "
		       "which may belong to another version: open only a copy of the two";
	return "saved a side file that was copied into the mount, because its "
	       "database may lack its rows: if so, copy this file into the mount, "
	       "and then its database; in the end, remove the saved files";
}

bool wrep_local_is_database(int dir_fd, const char *path)
{
	AUTO_CLOSE const int fd = openat(dir_fd, wrep_local_last_part(path), WREP_LOCAL_READ);
	char side[WREP_FILE_NAME_SIZE];

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL; kind++) {
		wrep_names_file(wrep_local_last_part(path), kind, side);
		if (*side && exists(dir_fd, side))
			return true;
	}
	return fd >= 0 && is_database(fd);
}

/* NULL: the file is meant to be local, or aside.c takes care of it. */
static const char *describe_local(const struct wrep_migration *m, int dir_fd, const char *path)
{
	if (m->stays_local && m->stays_local(m->arg, path))
		return NULL;
	if (wrep_names_is_side(path))
		return "a file is on this node only: to replicate it, rename it in the mount, and "
		       "rename it back; ignore this if an option keeps it local";
	if (wrep_local_is_database(dir_fd, path))
		return "a database is on this node only: to replicate it, replace it with a copy by "
		       "SQLite's .backup; ignore this if an option keeps it local";
	return NULL;
}

static void report_file(void *listing, int dir_fd, const char *path, const struct stat *st)
{
	const struct listing *l = listing;
	char line[3 * WREP_PATH_MAX];

	if (!S_ISREG(st->st_mode) || l->m->only_checks)
		return;
	const char *text = strcmp(l->top, LOCAL_TREE) != 0 ? describe_saved(dir_fd, path)
							   : describe_local(l->m, dir_fd, path);

	if (!text)
		return;
	(void)snprintf(line, sizeof line, "%s name=%s saved=" WREP_STATE_DIR "/%s/%s", text, path,
		       l->top, path);
	l->m->report(l->m->arg, line);
}

static int fail(const char *name, int rc, char errmsg[RLOG_ERRMSG_SIZE])
{
	(void)snprintf(errmsg, RLOG_ERRMSG_SIZE,
		       "cannot take over the local files at " WREP_STATE_DIR "/%.40s: %s; %s", name,
		       strerror(-rc), wrep_remedy(rc));
	return rc;
}

int wrep_locals_migrate(const struct wrep_migration *m, char errmsg[RLOG_ERRMSG_SIZE])
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(m->state_fd, ".");
	uint64_t number, needed_bytes = 0;
	const struct dirent *entry;

	if (!dir)
		return fail("", -errno, errmsg);
	while ((entry = readdir(dir))) {
		const char *rest = wrep_local_parse_number(entry->d_name, ORPHAN_PREFIX, &number);
		const int rc = rest && !strcmp(rest, NOTE_SUFFIX)
				       ? convert(m, entry->d_name, &needed_bytes)
				       : 0;

		if (rc)
			return fail(entry->d_name, rc, errmsg);
	}
	rewinddir(dir);
	while ((entry = readdir(dir))) {
		const char *name = entry->d_name;
		const char *rest = wrep_local_parse_number(name, SAVED_PREFIX, &number);
		int rc = 0;

		if (rest ? !*rest : !m->only_side_files && !strcmp(name, LOCAL_TREE))
			rc = wrep_local_walk(m->state_fd, name, report_file,
					     &(struct listing){m, name});
		if (!rc)
			continue;
		fail(name, rc, errmsg);
		if (m->only_checks)
			return rc;
		m->report(m->arg, errmsg); /* an incomplete report must not keep a node down */
	}
	return 0;
}
