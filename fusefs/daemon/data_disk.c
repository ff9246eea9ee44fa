/* The note consists of five strings, each followed by a 0:
 *
 *   the data directory | where its file system was mounted | that file system's ID in hex | options | peers
 *
 * The note of an earlier release may have only the first three. The last two are only shown, never parsed.
 *
 * A tiebreaker may lack the capability for that note. So it keeps a second one, with only its data directory.
 *
 * Device numbers change between boots, and with some file systems the ID does too. So the ID only keeps a node from founding
 * a cluster: a node that joins may have a new disk in the place of a lost one.
 */
#include "daemon/data_disk.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include <xxhash.h>
#include "base/escape.h"
#include "base/log.h"
#include "base/paths.h"
#include "base/text.h"
#include "daemon/daemon.h"
#include "daemon/last_mount.h"
#include "daemon/notice.h"
#include "mount/beneath.h"
#include "mount/mountinfo.h"
#include "mount/place.h"
#include "scope.h"

#define ID_SIZE 24
#define STRINGS 5
#define USUAL "USUAL_OPTIONS" /* in a command, where the note lacks them */

struct disk {
	char mountpoint[PATH_MAX];
	char id[ID_SIZE];
};

static bool is_mount_root(const char *path)
{
	struct statx st;

	return !statx(AT_FDCWD, path, 0, 0, &st) && (st.stx_attributes & STATX_ATTR_MOUNT_ROOT);
}

/* The file system that holds `path`, which is absolute and resolved, or would hold it. */
static void find_disk(const char *path, struct disk *out)
{
	struct statvfs fs = {0};
	char *at = out->mountpoint;

	snprintf(at, sizeof(out->mountpoint), "%s", path);
	while (at[1] && !is_mount_root(at)) {
		char *slash = strrchr(at, '/');

		slash[slash == at] = '\0';
	}
	statvfs(at, &fs);
	snprintf(out->id, sizeof(out->id), "%lx", fs.f_fsid);
}

/* ---- reading ------------------------------------------------------------------------------------ */

bool fsd_data_disk_has_tiebreaker(const char *data)
{
	char path[PATH_MAX + 32], errmsg[FSD_ERRMSG_SIZE];
	struct fsd_identity identity;
	AUTO_CLOSE int fd = -1;
	struct stat st;

	snprintf(path, sizeof(path), "%s/%s", data, FSD_STATE_DIR);
	fd = fsd_path_open(path, O_RDONLY | O_DIRECTORY);
	return fd >= 0 && !fstat(fd, &st) && st.st_uid == 0 &&
	       !fsd_identity_read(fd, &identity, errmsg) && identity.is_tiebreaker;
}

/* Replaces `bytes` with the tiebreaker's note, if that names another data directory, which holds a tiebreaker. True if so. */
static bool recall_tiebreaker(int fd, char bytes[FSD_DATA_NOTE_SIZE])
{
	char data[PATH_MAX] = "";

	if (fd < 0 || fsd_beneath_read_tiebreaker(fd, data, sizeof(data) - 1) ||
	    !strcmp(data, bytes) || !fsd_data_disk_has_tiebreaker(data))
		return false;
	memset(bytes, 0, FSD_DATA_NOTE_SIZE);
	memcpy(bytes, data, strlen(data));
	return true;
}

void fsd_data_disk_recall(const char *place, struct fsd_data_note *out)
{
	const char **strings[STRINGS] = {&out->data, &out->disk, &out->disk_id, &out->options,
					 &out->peers};
	AUTO_CLOSE const int fd = fsd_beneath_open(place);
	const char *at = out->bytes;
	struct fsd_mountinfo mount;
	bool is_short;

	memset(out, 0, sizeof(*out));
	if (fd >= 0) /* a note that is cut still ends in all its strings */
		fsd_beneath_read_note(fd, out->bytes, sizeof(out->bytes) - STRINGS);
	is_short = recall_tiebreaker(fd, out->bytes);
	if (!fsd_mountinfo_at(place, &mount) && !strcmp(mount.fstype, FSD_FSTYPE) &&
	    strcmp(mount.source, out->bytes) != 0)
		memset(out->bytes, 0, sizeof(out->bytes));
	else
		mount.source[0] = '\0';
	for (unsigned i = 0; i < STRINGS; i++, at += strlen(at) + 1)
		*strings[i] = at;
	out->is_of_earlier_release = out->data[0] && !out->options[0] && !is_short;
	if (mount.source[0])
		out->data = memcpy(out->mounted, mount.source, sizeof(out->mounted));
}

bool fsd_data_disk_has_node(const char *data)
{
	char path[PATH_MAX + 32];

	snprintf(path, sizeof(path), "%s/%s/%s", data, FSD_STATE_DIR, FSD_NODE_FILE);
	return !access(path, F_OK);
}

static void usual_default(const char *place, char out[PATH_MAX])
{
	snprintf(out, PATH_MAX, FSD_DEFAULT_DATA_PARENT "%s", place[1] ? place + 1 : "root");
	for (char *c = out + strlen(FSD_DEFAULT_DATA_PARENT); *c; c++)
		*c = *c == '/' ? '-' : *c;
}

/* Does `usual` hold the node of another mount point with that default, as /srv/my-app is for /srv/my/app? */
static bool is_taken(const char *usual, const char *place)
{
	struct fsd_last_mount last;
	char path[PATH_MAX];
	bool is_other;

	if (fsd_path_resolve(usual, path) || !fsd_last_mount_read(path, &last))
		return false;
	is_other = last.mountpoint && last.mountpoint[0] && strcmp(last.mountpoint, place) != 0;
	if (is_other)
		usual_default(last.mountpoint, path);
	fsd_last_mount_free(&last);
	return is_other && !strcmp(path, usual);
}

void fsd_data_disk_default(const char *place, char out[PATH_MAX])
{
	char own[PATH_MAX];

	usual_default(place, out);
	snprintf(own, sizeof(own), "%.*s.%016" PRIx64, NAME_MAX - 16, out,
		 XXH3_64bits(place, strlen(place)));
	if (fsd_data_disk_has_node(own) || is_taken(out, place))
		memcpy(out, own, sizeof(own));
}

bool fsd_data_disk_find_tiebreaker(const char *path, char data[PATH_MAX])
{
	char fallback[PATH_MAX];
	struct fsd_data_note note;

	fsd_data_disk_recall(path, &note);
	fsd_data_disk_default(path, fallback);
	if (!fsd_path_resolve(note.data[0] ? note.data : fallback, data) &&
	    fsd_data_disk_has_tiebreaker(data))
		return true;
	snprintf(data, PATH_MAX, "%s", path);
	return !note.mounted[0] && fsd_data_disk_has_tiebreaker(data);
}

/* The command that gives the node of the note its data again, from the other members. The caller frees it. */
static char *rejoin_command(const char *place, const struct fsd_data_note *note)
{
	AUTO_FREE char *mount = fsd_mount_command(place, note->data);
	char *command;

	if (asprintf(&command, "%s%s%s", mount, note->options[0] ? note->options : " " USUAL,
		     note->peers[0] ? note->peers : " --join=MEMBER:PORT") < 0)
		abort();
	return command;
}

int fsd_data_disk_check(const struct fsd_options *options, const char *place, const char *data,
			char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd_data_note note;
	AUTO_FREE char *rejoin = NULL;
	struct disk now;
	bool is_same_disk;

	fsd_data_disk_recall(place, &note);
	if (options->starts_empty || strcmp(note.data, data) != 0)
		return 0;
	find_disk(data, &now);
	rejoin = rejoin_command(place, &note);
	/* A disk that is mounted in a new place on the way to it is a new disk, not a missing one. */
	if (strlen(now.mountpoint) < strlen(note.disk))
		return fsd_fail(
			errmsg, -ENOMEDIUM,
			"the data directory %s holds no node, and the file system that held "
			"it last time is not mounted at %s: mount it, or give --start-empty "
			"to start a new, empty node; if the disk is lost, mount a new one there, "
			"and join the node's cluster again: %s",
			data, note.disk, rejoin);
	is_same_disk = !note.disk[0] ||
		       (!strcmp(now.mountpoint, note.disk) && !strcmp(now.id, note.disk_id));
	if (options->member.join[0] || (is_same_disk && options->data))
		return 0;
	return fsd_fail(errmsg, -ENOMEDIUM,
			"the data directory %s holds no node, %s: check what is mounted at %s; "
			"--start-empty would start a separate, empty cluster; if the data is lost "
			"and other members still run, join them again: %s",
			data,
			is_same_disk ? "but held the node of this mount point last time"
				     : "and was on another file system last time",
			now.mountpoint, rejoin);
}

void fsd_data_disk_warn_of_previous(const struct fsd *fs, const struct fsd_options *options,
				    const struct fsd_data_note *before)
{
	AUTO_FREE char *command = NULL;

	if (before->data[0] && strcmp(before->data, fs->data_path) != 0 &&
	    fsd_data_disk_has_node(before->data)) {
		command = fsd_mount_command(fs->mountpoint, before->data);
		fsd_notice(options, 'W',
			   "this mount point had another node before; if you meant that one, "
			   "unmount, and run: %s%s",
			   command, before->options[0] ? before->options : " " USUAL);
	} else if (before->peers[0] && !options->starts_empty && !options->member.join[0]) {
		command = rejoin_command(fs->mountpoint, before);
		fsd_notice(
			options, 'W',
			"the previous node of this mount point had other members; if you meant to "
			"join them, unmount, move %s aside, and run: %s",
			fs->data_path, command);
	}
}

/* ---- writing ------------------------------------------------------------------------------------ */

/* What the note has, or would have. */
static struct {
	struct disk disk;
	char *options, *peers;
	_Atomic bool is_set; /* after the fields above */
} noted;

static int write_strings(int fd, const char *data, const char *options, const char *peers)
{
	char note[FSD_DATA_NOTE_SIZE - STRINGS];
	const int len = snprintf(note, sizeof(note), "%s%c%s%c%s%c%s%c%s", data, 0,
				 noted.disk.mountpoint, 0, noted.disk.id, 0, options, 0, peers);

	return len >= (int)sizeof(note) ? -E2BIG
					: fsd_beneath_write_note(fd, note, (size_t)len + 1);
}

/* Writes the note, if need be without options and peers: ext4 has one block for the attributes of a directory. */
static void write_note(int fd, const char *data)
{
	if (fd >= 0 && write_strings(fd, data, noted.options, noted.peers))
		write_strings(fd, data, " " USUAL, "");
}

/* The word " --join=A,B" for `peers`, which ends with NULL. The caller frees it. */
static char *join_word(const char *const *peers)
{
	char list[FSD_PEERS_MAX * FSD_ADDRESS_SIZE] = "", *word;
	json_t *words = json_array();

	for (; *peers; peers++)
		FSD_APPEND(list, "%s%s", list[0] ? "," : "", *peers);
	if (list[0])
		fsd_words_add(words, "--join=", list);
	word = fsd_words_quoted(words);
	json_decref(words);
	return word;
}

static char *join_word_of_members(const struct fsd *fs, const struct rlog_status *status)
{
	const char *peers[RLOG_MEMBERS_MAX + 1] = {NULL};

	for (unsigned i = 0, count = 0; i < status->member_count; i++)
		if (status->members[i].id != fs->daemon->identity.node)
			peers[count++] = status->members[i].address;
	return join_word(peers);
}

static void note_role(const struct fsd *fs, const struct fsd_options *options, int beneath_fd)
{
	const bool is_tiebreaker = fs->daemon->identity.is_tiebreaker;
	char found[PATH_MAX];

	fsd_beneath_write_tiebreaker(beneath_fd, fs->data_path,
				     is_tiebreaker ? strlen(fs->data_path) : 0);
	if (is_tiebreaker && (!fsd_data_disk_find_tiebreaker(fs->mountpoint, found) ||
			      strcmp(found, fs->data_path) != 0))
		fsd_notice(
			options, 'W',
			"%s cannot remember this tiebreaker, because it is no directory that only "
			"root can write, with extended attributes: give commands the data "
			"directory instead, as in 'dqlitefs status %s'",
			fs->mountpoint, FSD_SHELL_WORD(fs->data_path));
}

void fsd_data_disk_note(const struct fsd *fs, const struct fsd_options *options,
			const char *const *peers, int beneath_fd)
{
	json_t *words = json_copy(options->lasting);
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	find_disk(fs->data_path, &noted.disk);
	fsd_words_add_address(words, &fs->daemon->identity);
	noted.options = fsd_words_quoted(words);
	noted.peers = status.member_count ? join_word_of_members(fs, &status) : join_word(peers);
	json_decref(words);
	write_note(beneath_fd, fs->data_path);
	note_role(fs, options, beneath_fd);
	noted.is_set = true;
}

void fsd_data_disk_note_members(const struct fsd *fs, const struct rlog_status *status)
{
	AUTO_FREE char *peers = join_word_of_members(fs, status);
	AUTO_CLOSE int fd = -1;

	/* After a lazy unmount, the mount point may be another node's. */
	if (!noted.is_set || !status->member_count || !strcmp(peers, noted.peers) ||
	    (!fs->daemon->identity.is_tiebreaker && fsd_place_is_detached(fs)))
		return;
	free(noted.peers);
	noted.peers = TAKE_POINTER(peers);
	fd = fsd_beneath_open(fs->mountpoint);
	write_note(fd, fs->data_path);
}
