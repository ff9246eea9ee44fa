/* The state of an orphaned side file, and its record on disk.
 *
 * An orphaned side file has a number instead of its name, so that nothing takes it for a database's own. Its *note* lets a
 * restart find it:
 *
 *   .dqlitefs/stray-N      the content
 *   .dqlitefs/stray-N.is   "left INDEX NAME" or "copied INDEX NAME"; INDEX is wrep_orphan.index
 *
 * A played file has a note only if it is late: "played INDEX COMMIT BYTES ID VERSION SUM_BEFORE SUM_AFTER NAME".
 *
 * The note is written after the content exists. A crash or a disk error can leave either alone, and a restart then removes it.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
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

/* The first word of the note; NULL: a file in this state has no note, unless it is late. */
static const char *note_word(enum wrep_orphan_state state)
{
	if (state == WREP_ORPHAN_PLAYED)
		return NULL;
	return state == WREP_ORPHAN_LEFT ? "left" : "copied";
}

int wrep_local_save_note(struct wrep_locals *l, const struct wrep_local *one)
{
	char name[NOTE_NAME_SIZE], draft[NOTE_NAME_SIZE], text[NOTE_BYTES];
	const char *word = note_word(one->orphan.state);
	const struct wrep_orphan *o = &one->orphan;

	assert(!one->is_gone);
	wrep_local_note_name(one, "", name);
	if (!word && !o->is_late)
		return rlog_remove_file(l->w->config.state_fd, name);
	wrep_local_note_name(one, "~", draft);
	if (word)
		(void)snprintf(text, sizeof text, "%s %" PRIu64 " %s", word, o->index, one->path);
	else
		(void)snprintf(text, sizeof text,
			       "played %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64
			       " %" PRIu64 " %" PRIu64 " %s",
			       o->index, o->played_index, o->played_bytes, o->played_id,
			       o->played_version, o->late.sum_before, o->late.sum_after, one->path);
	return rlog_replace_file(l->w->config.state_fd, draft, name, text, strlen(text));
}

int wrep_local_set_state(struct wrep_locals *l, struct wrep_local *one,
			 enum wrep_orphan_state state)
{
	/* Besides, wrep_local_rename() makes a copy of a file that is left or played. */
	static const unsigned allowed[] = {
		[WREP_ORPHAN_LEFT] = 1U << WREP_ORPHAN_WRITING,
		[WREP_ORPHAN_WRITING] = 1U << WREP_ORPHAN_BROKEN | 1U << WREP_ORPHAN_COPIED,
		[WREP_ORPHAN_BROKEN] = 1U << WREP_ORPHAN_WRITING,
		[WREP_ORPHAN_COPIED] = 1U << WREP_ORPHAN_WRITING | 1U << WREP_ORPHAN_PLAYED,
		[WREP_ORPHAN_PLAYED] = 1U << WREP_ORPHAN_WRITING,
	};
	const enum wrep_orphan_state was = one->orphan.state;
	const char *before = note_word(was), *after = note_word(state);

	assert(one->tag == WREP_LOCAL_ORPHAN);
	assert(state == was || allowed[was] & 1U << state);
	one->orphan.state = state;
	if (one->is_gone || state == was || (before && after && strcmp(before, after) == 0))
		return 0;
	return wrep_local_save_note(l, one);
}

int wrep_local_will_change(struct wrep_locals *l, struct wrep_local *one, uint64_t off)
{
	if (one->tag != WREP_LOCAL_ORPHAN)
		return 0;
	one->orphan.is_doubted = false;
	if (off < one->orphan.played_bytes) {
		one->orphan.played_index = 0;
		one->orphan.is_late = false;
	}
	if (one->orphan.state == WREP_ORPHAN_BROKEN)
		return 0;
	return wrep_local_set_state(l, one, WREP_ORPHAN_WRITING);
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
