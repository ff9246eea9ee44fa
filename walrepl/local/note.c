/* The record of an orphaned side file on disk.
 *
 * An orphaned side file has a number instead of its name, so that nothing takes it for a database's own. Its *note* lets a
 * restart find it:
 *
 *   .dqlitefs/stray-N      the content
 *   .dqlitefs/stray-N.is   "left INDEX NAME"; INDEX is wrep_orphan.index. migrate.c has the notes of earlier releases.
 *
 * The note is written after the content exists. A crash or a disk error can leave either alone, and a restart then removes it.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "durable.h"
#include "local/inside.h"
#include "scope.h"
#include "whole.h"

void wrep_local_note_name(const struct wrep_local *one, const char *suffix,
			  char name[NOTE_NAME_SIZE])
{
	assert(one->tag == WREP_LOCAL_ORPHAN);
	(void)snprintf(name, NOTE_NAME_SIZE, "%s" NOTE_SUFFIX "%s", one->orphan.backing, suffix);
}

int wrep_local_save_note(struct wrep_locals *l, const struct wrep_local *one)
{
	char name[NOTE_NAME_SIZE], draft[NOTE_NAME_SIZE], text[NOTE_BYTES];

	assert(!one->is_gone);
	wrep_local_note_name(one, "", name);
	wrep_local_note_name(one, "~", draft);
	(void)snprintf(text, sizeof text, NOTE_WORD "%" PRIu64 " %s", one->orphan.index, one->path);
	return rlog_replace_file(l->w->config.state_fd, draft, name, text, strlen(text));
}

const char *wrep_local_parse_number(const char *text, const char *prefix, uint64_t *number)
{
	const size_t len = strlen(prefix);
	char *end;

	if (strncmp(text, prefix, len) != 0 || text[len] < '0' || text[len] > '9')
		return NULL;
	*number = strtoull(text + len, &end, 10);
	return end;
}

int wrep_local_read_note(int state_fd, const char *name, char text[NOTE_BYTES])
{
	AUTO_CLOSE const int fd = openat(state_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	const ssize_t len = fd < 0 ? -errno : rlog_read_some(fd, text, NOTE_BYTES - 1, 0);

	text[len < 0 ? 0 : len] = '\0';
	return len < 0 ? (int)len : 0;
}

int wrep_local_backdate_note(struct wrep_locals *l, const struct wrep_local *one)
{
	static const struct timespec epoch[2];
	char note[NOTE_NAME_SIZE];
	AUTO_CLOSE int fd = -1;

	wrep_local_note_name(one, "", note);
	fd = openat(l->w->config.state_fd, note, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	return futimens(fd, epoch) < 0 || fsync(fd) < 0 ? -errno : 0;
}
