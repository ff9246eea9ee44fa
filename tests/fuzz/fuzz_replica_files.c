/* The small files that walrepl keeps in the state directory, as a restart reads them. The first byte
 * of an input selects the file, and the rest is its content. None may make the node touch a file
 * outside the data directory or its own identity, which scratch_reset() checks. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "../rig/replica_rig.h"
#include "db/directory.h"
#include "fuzz.h"
#include "local/inside.h"
#include "scratch.h"
#include "snapshot/current_manifest.h"
#include "snapshot/dir_move.h"
#include "snapshot/restore.h"

#define NAMES_INDEX 9

enum kind { RENAMING, RENAMED, RETIRED, STRAY, KINDS };

static const char *const names[KINDS] = {"renaming", "renamed", "retired", "stray-1.is"};

static void put(int at_fd, const char *name, const void *bytes, size_t len)
{
	const int fd = openat(at_fd, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

	MUST(fd >= 0 && write(fd, bytes, len) == (ssize_t)len && close(fd) == 0);
}

static bool exists(int at_fd, const char *name)
{
	return faccessat(at_fd, name, F_OK, 0) == 0;
}

static void stop(void)
{
	wrep_close(w);
}

/* The data directory has d/notes and nothing else. */
static void prepare(void)
{
	scratch_reset();
	if (!w) {
		start();
		MUST(atexit(stop) == 0);
	}
	MUST(mkdirat(dir_fd, "d", 0700) == 0);
	put(dir_fd, "d/notes", "text", 4);
}

/* An orphaned side file keeps its name, which is all that follows the number and one space. A copied one is saved. */
static bool load_stray(const uint8_t *content, size_t len)
{
	char *text = fuzz_text(content, len);
	const char *index = strpbrk(text, "0123456789"), *name = index ? strchr(index, ' ') : NULL;
	struct wrep restarted = {.config = w->config};
	const struct wrep_local *loaded;
	bool is_loaded;

	put(state_fd, "stray-1", "frames", 6);
	MUST(wrep_locals_open(&restarted) == 0);
	pthread_mutex_lock(&restarted.locals->lock);
	loaded = LIST_FIRST(&restarted.locals->held);
	is_loaded = loaded;
	MUST(is_loaded == exists(state_fd, "stray-1"));
	MUST(!is_loaded || (name && !strcmp(loaded->path, name + 1)));
	pthread_mutex_unlock(&restarted.locals->lock);
	wrep_locals_close(&restarted);
	free(text);
	return is_loaded || exists(state_fd, "overwritten-1");
}

static int take_back(void *, const struct wrep_rename_note *note)
{
	const int rc = wrep_rename_take_back(dir_fd, state_fd, note);

	return rc == -ENOENT ? 0 : rc;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	const enum kind kind = len ? input[0] % KINDS : KINDS;
	int rc;

	if (kind == KINDS)
		return false;
	prepare();
	put(state_fd, names[kind], input + 1, len - 1);
	if (kind == STRAY)
		return load_stray(input + 1, len - 1);
	if (kind == RENAMED)
		rc = wrep_rename_notes_undo(state_fd, NAMES_INDEX, take_back, NULL);
	else if (kind == RETIRED)
		rc = wrep_retired_tidy(w);
	else if ((rc = wrep_dir_move_resume(w, NAMES_INDEX)) == 0)
		rc = wrep_dir_move_finish(w);
	MUST(rc || !exists(state_fd, names[kind]));
	return !rc && !exists(dir_fd, "d/notes");
}

/* Takes the file that the product has just written. */
static void seed(enum kind kind)
{
	const int fd = openat(state_fd, names[kind], O_RDONLY | O_CLOEXEC);
	uint8_t input[512] = {kind};
	const ssize_t len = fd < 0 ? -1 : read(fd, input + 1, sizeof input - 1);

	MUST(len > 0 && close(fd) == 0);
	fuzz_seed(input, (size_t)len + 1);
}

void fuzz_seeds(void)
{
	static const char *const files[] = {"d/notes", "d/notes/x", WREP_STATE_DIR "/node",
					    "../outside"};
	static const char *const orphans[] = {"copied 3 a.db-wal", "left 3  d/a.db-journal",
					      "played 3 4 4152 2 1 77 78 a.db-wal"};
	struct wrep_rename_notes notes = {0};

	prepare();
	MUST(wrep_dir_move_note(w, &(struct wrep_move){.from = "d", .to = "e"},
				&(struct wrep_exchange_plan){0}, NAMES_INDEX) == 0);
	seed(RENAMING);
	MUST(wrep_dir_move_note(w, &(struct wrep_move){.from = "d", .to = "e", .exchanges = true},
				&(struct wrep_exchange_plan){"d-"}, NAMES_INDEX) == 0);
	seed(RENAMING);
	for (size_t i = 0; i < FUZZ_COUNT(files); i++) {
		const struct wrep_rename_note note = {.index = NAMES_INDEX + 1 + i,
						      .id = 4 + i,
						      .name = files[i]};

		MUST(wrep_rename_notes_add(&notes, state_fd, &note) == 0);
	}
	seed(RENAMED);
	for (size_t i = 0; i < FUZZ_COUNT(files); i++)
		wrep_retired_note(w, files[i]);
	seed(RETIRED);
	for (size_t i = 0; i < FUZZ_COUNT(orphans); i++) {
		put(state_fd, names[STRAY], orphans[i], strlen(orphans[i]));
		seed(STRAY);
	}
}
