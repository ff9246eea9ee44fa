/* See bare.h. An adoption has one point of no return, the removal of the file DATA/.dqlitefs/adopting:
 *
 *   before it   the bare directory is unchanged, no application sees the mount, and no node can join
 *   after it    the node has all files; the mount covers the directory, whose files then move aside
 *
 * So a node with that file holds nothing but copies, and an application may have changed their originals since. A failure removes
 * such a node, and so does the start after a kill or a power cut. The file holds what the data directory was before the node
 * took it, as "UID GID MODE\n", and then the mount point if that had files.
 */
#include "daemon/bare.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>
#include "base/child.h"
#include "base/escape.h"
#include "base/mode_values.h"
#include "base/owners.h"
#include "base/paths.h"
#include "base/stop.h"
#include "base/systemd.h"
#include "core/top.h"
#include "daemon/bare_calls.h"
#include "daemon/daemon.h"
#include "daemon/last_mount.h"
#include "daemon/notice.h"
#include "daemon/revoked.h"
#include "daemon/serve.h"
#include "daemon/settings.h"
#include "durable.h"
#include "joins.h"
#include "mount/beneath.h"
#include "mount/place.h"
#include "scope.h"

#define ADOPTING "adopting"
#define NOTE_SIZE (PATH_MAX + 32)
#define PLAIN_MODE 0755
#define OWNER_PATIENCE_MS 3000 /* for a node that has joined to learn the cluster's */
#define PAUSE_MS 20
#define PROTECTED \
	"%s is protected from now on: while nothing is mounted there, no program can create a " \
	"file in it or remove it ('dqlitefs umount --unprotect' undoes that)"

static const struct fsd_bare_calls *calls;

/* What a founder adopts. Each kind includes those above it. */
static enum {
	NOTHING,
	PLAIN,	    /* root's directory with PLAIN_MODE, for which an interruption does no harm */
	ATTRIBUTES, /* another owner or mode */
	FILES,
} adopts;
static struct stat attributes;
static struct stat data_before; /* a new node's mount starts with its owner and mode */
static struct fsd_bare_files files; /* before their import */

void fsd_bare_use(const struct fsd_bare_calls *given)
{
	calls = given;
}

bool fsd_bare_imports(void)
{
	return adopts == FILES;
}

static bool has_files(int fd)
{
	return fd >= 0 && fsd_beneath_names(fd, (char[NAME_MAX]){0}, NAME_MAX);
}

static bool is_plain(const struct stat *st)
{
	return !st->st_uid && !st->st_gid && (st->st_mode & ALLPERMS) == PLAIN_MODE;
}

/* ---- before the node exists --------------------------------------------------------------------- */

static int remove_node(const struct fsd *fs)
{
	const int state_fd = fs->daemon->state_fd;
	int rv = calls->clear(fs->data_fd, (const char *[]){FSD_STATE_DIR, "lost+found", NULL});

	if (!rv)
		rv = calls->clear(state_fd, (const char *[]){ADOPTING, FSD_LOCK_FILE, FSD_LOG_FILE,
							     FSD_POLICY_FILE, NULL});
	if (!rv && (fchown(fs->data_fd, data_before.st_uid, data_before.st_gid) ||
		    fchmod(fs->data_fd, data_before.st_mode & ALLPERMS) || fsync(fs->data_fd)))
		rv = -errno;
	return rv ? rv : rlog_remove_file(state_fd, ADOPTING);
}

static int write_note(const struct fsd *fs, const char *source)
{
	char note[NOTE_SIZE];

	snprintf(note, sizeof(note), "%u %u %o\n%s", data_before.st_uid, data_before.st_gid,
		 data_before.st_mode & ALLPERMS, source);
	return rlog_replace_file(fs->daemon->state_fd, ADOPTING ".new", ADOPTING, note, strlen(note));
}

int fsd_bare_discard_unfinished(struct fsd_start *st)
{
	const int state_fd = st->fs->daemon->state_fd;
	AUTO_CLOSE const int note_fd =
		openat(state_fd, ADOPTING, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	char note[NOTE_SIZE] = "";
	const char *source;
	int rv;

	if (note_fd < 0 && errno == ENOENT)
		return 0;
	if (note_fd < 0 || read(note_fd, note, sizeof(note) - 1) < 0)
		return fsd_fail(st->errmsg, -errno,
				"cannot read %s/" FSD_STATE_DIR "/" ADOPTING ": %s", st->data,
				strerror(errno));
	/* The previous release ignores the note, and applications may have written to its mount. */
	if (!faccessat(state_fd, FSD_LAST_MOUNT_FILE, F_OK, 0))
		return rlog_remove_file(state_fd, ADOPTING);
	source = strchr(note, '\n');
	if (!source++ ||
	    sscanf(note, "%u %u %o", &data_before.st_uid, &data_before.st_gid, &data_before.st_mode) != 3)
		return fsd_fail(st->errmsg, -EBADMSG,
				"the data directory %s holds an interrupted import with a damaged note: "
				"move it aside",
				st->data);

	AUTO_CLOSE const int fd = fsd_beneath_open(st->mountpoint);

	if (source[0] && !st->options->starts_empty &&
	    (strcmp(source, st->mountpoint) != 0 || !has_files(fd)))
		return fsd_fail(
			st->errmsg, -ENOMEDIUM,
			"the data directory %s holds an interrupted import of %s, whose files "
			"are not in %s: bring them back, or give --start-empty to discard "
			"that partial copy",
			st->data, source, st->mountpoint);
	rv = remove_node(st->fs);
	return rv ? fsd_fail(st->errmsg, rv, "cannot remove an interrupted import from %s: %s",
			     st->data, strerror(-rv))
		  : 0;
}

static int check_files(struct fsd_start *st)
{
	const struct fsd_options *options = st->options;
	char config[PATH_MAX];
	const char *why = NULL;

	if (calls->is_of_system(st->mountpoint))
		why = "it belongs to the system: give the directory that holds only the application's data";
	else if (fsd_place_is_dead(st->fs->place))
		why = "a dead mount covers them: remove it with umount";
	else if (options->member.role == FSD_ROLE_TIEBREAKER && !options->member.join[0] &&
		 !st->peer)
		why = "a tiebreaker imports nothing: start the cluster on a server, or move them away";
	else if (options->config && !fsd_path_resolve(options->config, config) &&
		 fsd_path_within(config, st->mountpoint))
		why = "the configuration file is among them: move it to another directory";
	return why ? fsd_fail(st->errmsg, -ENOTEMPTY, "%s has files, and %s", st->mountpoint, why)
		   : calls->check_unused(st->mountpoint, !options->foreground, st->errmsg);
}

/* Gives the new cluster --xattrs, unless the options have decided. */
static void turn_xattrs_on(const struct fsd_options *options)
{
	if (json_object_get(options->shared, FSD_MODE_XATTRS))
		return;
	json_object_set_new(options->shared, FSD_MODE_XATTRS, json_string("on"));
	fsd_words_add(options->lasting, "--", FSD_MODE_XATTRS);
	if (options->tell) /* the daemon log is not open yet */
		options->tell("the files have extended attributes, so the cluster gets --xattrs");
}

int fsd_bare_check(struct fsd_start *st)
{
	/* A member starts in any case, because the others may need its vote. */
	AUTO_CLOSE const int fd = st->has_raft ? -1 : fsd_beneath_open(st->mountpoint);
	const bool is_filled = has_files(fd);
	int rv = is_filled ? check_files(st) : 0;

	if (rv || fd < 0 || st->peer || st->options->member.role == FSD_ROLE_TIEBREAKER ||
	    (st->options->is_of_setup && !is_filled))
		return rv;
	rv = calls->attributes(fd, &attributes);
	if (rv)
		return fsd_fail(st->errmsg, rv, "cannot read the owner and mode of %s: %s",
				st->mountpoint, strerror(-rv));
	/* A mode such as 0555 only keeps programs from writing while nothing is mounted. */
	attributes.st_mode |= S_IRWXU;
	adopts = is_filled ? FILES : is_plain(&attributes) ? PLAIN : ATTRIBUTES;
	if (is_filled)
		files = calls->survey(fd);
	if (files.has_xattrs)
		turn_xattrs_on(st->options);
	return 0;
}

int fsd_bare_begin(struct fsd_start *st)
{
	int rv;

	if (adopts < ATTRIBUTES)
		return 0;
	rlog_joins_defer(true);
	rv = fstat(st->fs->data_fd, &data_before)
		     ? -errno
		     : write_note(st->fs, adopts == FILES ? st->mountpoint : "");
	return rv ? fsd_fail(st->errmsg, rv, "cannot write in the data directory %s: %s", st->data,
			     strerror(-rv))
		  : 0;
}

/* ---- while the mount is aside ------------------------------------------------------------------- */

/* Gives the mount the directory's owner and mode on all nodes. 0 or -errno. */
static int adopt_attributes(struct fsd *fs)
{
	char owner[sizeof("4294967295:4294967295")], mode[sizeof("7777")];
	struct stat like = attributes, top;
	int rv;

	if (fstat(fs->top_fd, &top))
		return -errno;
	/* An owner that the data directory has passed on stays, as in the image, unless root has closed its directory. The group
	 * of such a directory has no rights of its own, and may come from a volume. */
	if (top.st_uid && !like.st_uid && (like.st_mode & ACCESSPERMS) == PLAIN_MODE)
		return 0;
	if (is_plain(&like) && (is_plain(&top) || top.st_gid))
		return 0;
	fsd_owners_to_cluster(&fsd_node_owners, &like);
	if (fchown(fs->top_fd, like.st_uid, like.st_gid) ||
	    fchmod(fs->top_fd, like.st_mode & ALLPERMS))
		return -errno;
	snprintf(owner, sizeof(owner), "%u:%u", like.st_uid, like.st_gid);
	snprintf(mode, sizeof(mode), "%04o", like.st_mode & ALLPERMS);
	rv = fsd_setting_set(fs, FSD_TOP_MODE, mode);
	return rv ? rv : fsd_setting_set(fs, FSD_TOP_OWNER, owner);
}

struct import {
	struct fsd *fs;
	struct fsd_child child;
};

static int await_import(void *import)
{
	struct import *i = import;
	int rv;

	while ((rv = fsd_child_poll(&i->child)) == -EINPROGRESS && !fsd_stop_is_asked(i->fs->stop))
		usleep(PAUSE_MS * 1000);
	return rv;
}

/* Runs the command `import`, which names on stderr what it cannot copy. A signal that would stop the daemon ends it. */
static int run_import(struct fsd_start *st, const char *aside)
{
	sigset_t signals;

	sigemptyset(&signals);
	sigaddset(&signals, SIGTERM);
	sigaddset(&signals, SIGINT);

	AUTO_CLOSE const int signal_fd = signalfd(-1, &signals, SFD_CLOEXEC);
	struct import i = {st->fs,
			   {.argv = (const char *[]){"dqlitefs", "import", st->mountpoint, aside,
						     NULL},
			    .program = "/proc/self/exe",
			    .errors_fd = STDERR_FILENO,
			    .timeout_ms = FSD_CHILD_NO_TIMEOUT,
			    .cancel_fd = signal_fd,
			    .death_signal = SIGKILL}};
	int rv = fsd_child_start(&i.child);

	if (!rv)
		rv = fsd_systemd_extend_during(await_import, &i);
	if (!rv)
		fsd_notice(st->options, 'I', "%.*s", (int)strcspn(i.child.output, "\n;"),
			   i.child.output);
	else if (i.child.code > 0)
		rv = fsd_fail(st->errmsg, -EUCLEAN,
			      "cannot import all files of %s, so they are unchanged and nothing is "
			      "mounted: remove the cause above, or move what it names out of the "
			      "directory, and mount again",
			      st->mountpoint);
	else
		fsd_fail(st->errmsg, rv,
			 "the import of %s %s, so its files are unchanged and nothing is mounted: "
			 "mount again",
			 st->mountpoint,
			 rv == -ECANCELED || rv == -EINPROGRESS ? "was stopped" : i.child.failure);
	fsd_child_free(&i.child);
	return rv;
}

static int adopt_files(struct fsd_start *st, const char *aside)
{
	AUTO_CLOSE const int fd = fsd_beneath_open(st->mountpoint);
	int rv;

	fsd_revoked_start(st->fs->daemon->revoked, st->options);
	fsd_serve_early(st->fs, st->control_fd);
	rv = run_import(st, aside);
	if (!rv && syncfs(st->fs->data_fd)) /* for local files, which no Raft log has */
		rv = fsd_fail(st->errmsg, -errno, "cannot sync the data directory %s: %s", st->data,
			      strerror(errno));
	if (!rv)
		rv = calls->check_unused(st->mountpoint, !st->options->foreground, st->errmsg);
	if (!rv && calls->survey(fd).state != files.state)
		rv = fsd_fail(
			st->errmsg, -EBUSY,
			"a program has changed the files of %s during their import, so nothing "
			"is mounted: stop it, and mount again",
			st->mountpoint);
	return rv;
}

int fsd_bare_adopt(void *start, const char *aside)
{
	struct fsd_start *st = start;
	int rv = adopts == NOTHING ? 0 : adopt_attributes(st->fs);

	if (rv)
		return fsd_fail(st->errmsg, rv,
				"cannot give the mount the owner and mode of %s: %s",
				st->mountpoint, strerror(-rv));
	rv = adopts == FILES ? adopt_files(st, aside) : 0;
	if (rv || adopts < ATTRIBUTES)
		return rv;
	rv = rlog_remove_file(st->fs->daemon->state_fd, ADOPTING);
	return rv ? fsd_fail(st->errmsg, rv, "cannot complete the new node in %s: %s", st->data,
			     strerror(-rv))
		  : 0;
}

bool fsd_bare_abandon(struct fsd_start *st)
{
	const int state_fd = st->fs->daemon->state_fd;

	if (!fsd_serve_abandon(st->fs))
		return false;
	/* The mount may have failed after the import. The next start must then import again, not move the originals aside. */
	if (faccessat(state_fd, ADOPTING, F_OK, 0))
		(void)write_note(st->fs, "");
	remove_node(st->fs); /* the next start removes what is left */
	return true;
}

/* ---- after the mount ---------------------------------------------------------------------------- */

static const char *why_not(int rv)
{
	switch (-rv) {
	case ENOTTY:
	case EOPNOTSUPP:
	case EINVAL:
		return "its file system has no immutable directories";
	case EPERM:
	case EACCES:
		return "that needs the capability CAP_LINUX_IMMUTABLE";
	case ENOTUNIQ:
		return "several file systems are mounted there";
	default:
		return strerror(-rv);
	}
}

/* A program that starts there makes autofs mount the node. */
static bool is_automount(int fd)
{
	struct statfs st;

	return fd >= 0 && !fstatfs(fd, &st) && st.f_type == AUTOFS_SUPER_MAGIC;
}

static void protect(const struct fsd_start *st, int fd)
{
	const struct fsd_options *options = st->options;
	const int rv = fd < 0 ? fd : fsd_beneath_protect(fd);

	/* A person must learn why rm will fail, while a script's output stays as it is. A tiebreaker need not have the capability. */
	if (!rv && options->tell && isatty(STDERR_FILENO))
		fsd_notice(options, 'I', PROTECTED, st->mountpoint);
	else if (!rv)
		fsd_log('I', PROTECTED, st->mountpoint);
	else if (rv != -EALREADY && (options->member.role != FSD_ROLE_TIEBREAKER ||
				     options->protect == FSD_PROTECT_YES))
		fsd_notice(
			options, 'W',
			"%s cannot be protected (%s): a program that starts there while nothing is "
			"mounted creates a local database, so start it after the mount "
			"(--no-protect silences this)",
			st->mountpoint, why_not(rv));
}

/* The owner of a mount point on one machine gets no rights to an existing cluster's files. */
static void tell_of_other_owner(const struct fsd_start *st, int fd)
{
	struct stat local, wanted, top;

	if (fd < 0 || fstat(fd, &local) || (!local.st_uid && !local.st_gid) ||
	    st->options->is_of_setup || st->options->member.role == FSD_ROLE_TIEBREAKER)
		return;
	wanted = local;
	fsd_owners_to_cluster(&fsd_node_owners, &wanted);
	for (unsigned waited_ms = 0; waited_ms < OWNER_PATIENCE_MS; waited_ms += PAUSE_MS) {
		if (!fstat(st->fs->top_fd, &top) && top.st_uid == wanted.st_uid &&
		    top.st_gid == wanted.st_gid)
			return;
		usleep(PAUSE_MS * 1000);
	}
	fsd_notice(st->options, 'W',
		   "the mount has the cluster's owner, not that of the directory beneath it; if "
		   "that user cannot create files, run: chown %u:%u %s",
		   local.st_uid, local.st_gid, FSD_SHELL_WORD(st->mountpoint));
}

void fsd_bare_settle(const struct fsd_start *st, int fd)
{
	AUTO_CLOSE const int bare_fd = fd;
	const bool is_filled = has_files(bare_fd);
	char line[FSD_ERRMSG_SIZE];

	rlog_joins_defer(false);
	if (is_filled && calls->is_of_system(st->mountpoint)) {
		fsd_notice(
			st->options, 'W',
			"%s belongs to the system, so its files stay in it, unprotected and outside "
			"the cluster: give this node another mount point",
			st->mountpoint);
		return;
	}
	if (is_filled) {
		/* Only now does the mount keep programs from opening them. */
		const bool is_imported = adopts == FILES && calls->survey(bare_fd).state == files.state;
		const int rv = calls->move_aside(st->mountpoint, bare_fd, is_imported, line);

		if (adopts == FILES && !is_imported)
			fsd_notice(st->options, 'W',
				   "a program has changed the files of %s just after their import, and the "
				   "mount lacks that change",
				   st->mountpoint);
		fsd_notice(st->options, rv || !is_imported ? 'W' : 'I', "%s", line);
	}
	if (st->options->protect != FSD_PROTECT_NO && !is_automount(bare_fd))
		protect(st, bare_fd);
	if (!st->has_raft && !st->made_cluster)
		tell_of_other_owner(st, bare_fd);
}
