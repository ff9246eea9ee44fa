/* The daemon may not see the command, which can be in another PID namespace. So `run` asks which files are revoked, and
 * searches the command's processes itself.
 */
#include "supervise/run/handles.h"

#include <unistd.h>
#include "base/json.h"
#include "base/marks.h"
#include "base/open_files.h"
#include "mount/dead_handles.h"
#include "mount/numbers.h"

#define HANDLES_LOOK_MS 500
#define SEARCH_AGAIN_MS 10000 /* for the same files, which another program may hold for days */
#define ANCESTORS_MAX 64

struct search {
	pid_t child;
	unsigned device;
	json_t *inodes, *readable, *handles;
	bool is_own, is_found;
};

/* Asks the daemon for the revoked files: see daemon/revoked.h. */
static json_t *ask_revoked(struct fsd_run_handles *h)
{
	return fsd_query_ask(h->query, json_pack("{s:s}", "command", "revoked"));
}

static size_t index_of(const json_t *inodes, const struct fsd_open_file *file)
{
	size_t i = 0;

	while (i < json_array_size(inodes) &&
	       fsd_number_of(json_array_get(inodes, i)) != (file->inode & ~FSD_LOST_ITS_NAME))
		i++;
	return i;
}

/* Notes whether an open file is revoked. One that `run` holds does not count: the next child would inherit it again. */
static void note_file(const struct fsd_open_file *file, void *arg)
{
	struct search *s = arg;
	const size_t at = index_of(s->inodes, file);

	if (file->device != s->device || at == json_array_size(s->inodes))
		return;
	if (s->is_own)
		json_array_remove(s->inodes, at);
	else if (file->is_writable || index_of(s->readable, file) == json_array_size(s->readable))
		s->is_found = true;
}

static int note_own_files(const struct fsd_process *process, void *arg)
{
	fsd_dead_handles_take(((struct search *)arg)->handles, process);
	return fsd_process_descriptors(process, note_file, arg);
}

static int note_parent(const struct fsd_process *process, void *arg)
{
	*(pid_t *)arg = process->parent;
	return 0;
}

static int search_if_of_command(const struct fsd_process *process, void *arg)
{
	struct search *s = arg;
	pid_t ancestor = process->group == s->child ? s->child : process->pid;

	for (int i = 0; i < ANCESTORS_MAX && ancestor > 1 && ancestor != s->child; i++) {
		const pid_t pid = ancestor;

		ancestor = 0;
		if (fsd_mark_owner(pid) == s->child)
			ancestor = s->child;
		else
			fsd_process_visit(pid, note_parent, &ancestor);
	}
	if (ancestor != s->child)
		return 0;
	fsd_process_descriptors(process, note_file, s);
	fsd_process_mappings(process, note_file, s);
	s->is_found |= fsd_dead_handles_take(s->handles, process);
	return 0;
}

static bool holds_revoked(pid_t child, json_t *answer)
{
	struct search s = {.child = child,
			   .device = (unsigned)fsd_number_at(answer, "device"),
			   .inodes = json_object_get(answer, "inodes"),
			   .readable = json_object_get(answer, "readable"),
			   .handles = json_object_get(answer, "handles"),
			   .is_own = true};

	if (json_array_size(s.inodes) || json_array_size(s.handles))
		fsd_process_visit(getpid(), note_own_files, &s);
	s.is_own = false;
	if (json_array_size(s.inodes) || json_array_size(s.handles))
		fsd_process_visit_all(search_if_of_command, &s);
	return s.is_found;
}

/* Is it sure that the command holds a revoked file? It may have opened it since the daemon looked; the next look tells. */
static bool surely_holds_revoked(struct fsd_run_handles *h, pid_t child, json_t *answer)
{
	json_auto_t *copy = json_deep_copy(answer);

	if (!holds_revoked(child, copy)) {
		h->found_ticks = 0;
		return false;
	}
	if (!h->found_ticks)
		h->found_ticks = fsd_ticks_now();
	fsd_dead_handles_doubt(json_object_get(answer, "handles"), h->found_ticks);
	return holds_revoked(child, answer);
}

/* Does this answer of ask_revoked() come from another mount than the one on which the command started? */
static bool is_of_later_mount(const struct fsd_run_handles *h, const json_t *answer)
{
	const uint64_t mount = fsd_number_at(answer, "mount");

	return h->mount && mount && h->mount != mount;
}

const char *fsd_run_handles_look(struct fsd_run_handles *h, pid_t child)
{
	const uint64_t now_ms = rlog_clock_ms();
	json_auto_t *answer = NULL;
	uint64_t mount;

	if (now_ms < h->next_look_ms)
		return NULL;
	h->next_look_ms = now_ms + HANDLES_LOOK_MS;
	answer = ask_revoked(h);
	mount = fsd_number_at(answer, "mount");
	if (!mount)
		return NULL;
	if (is_of_later_mount(h, answer))
		return "the daemon was restarted";
	h->mount = mount;
	if (now_ms < h->search_again_ms && json_equal(answer, h->searched))
		return NULL;
	h->search_again_ms = now_ms + SEARCH_AGAIN_MS;
	json_decref(h->searched);
	h->searched = json_deep_copy(answer);
	return surely_holds_revoked(h, child, answer) ? "its file handles were revoked" : NULL;
}

bool fsd_run_handles_are_suspect(const struct fsd_run_handles *h)
{
	return json_array_size(json_object_get(h->searched, "inodes")) ||
	       json_array_size(json_object_get(h->searched, "handles"));
}

void fsd_run_handles_begin(struct fsd_run_handles *h)
{
	json_auto_t *answer = ask_revoked(h);

	h->found_ticks = 0;
	h->mount = fsd_number_at(answer, "mount");
}

bool fsd_run_handles_are_of_previous_mount(struct fsd_run_handles *h)
{
	json_auto_t *answer = ask_revoked(h);

	return is_of_later_mount(h, answer);
}
