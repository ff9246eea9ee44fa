/* The manifest in force: what raftlog's newest snapshot says of this node's files. */
#ifndef WALREPL_SNAPSHOT_CURRENT_MANIFEST_H
#define WALREPL_SNAPSHOT_CURRENT_MANIFEST_H

#include <stddef.h>
#include <stdint.h>
#include "base/path.h"
#include "db/db.h"
#include "db/directory.h"
#include "record/manifest.h"

/* ---- notes of renames --------------------------------------------------------------------------- */

/* Where files of the manifest have been renamed to since it was written.
 *
 * A note spares a rename the writing of all names. The manifest keeps the old name and the Raft log keeps the entry, so a
 * restart takes each noted file back to its old name, and the entry renames it again. The notes are
 * DATA/.dqlitefs/renamed.
 */

#define WREP_MOVE_MARK "renamed-until" /* snapshot/dir_move.c */

/* What this process has noted; all zeros at first. The lock of the manifest guards it. */
struct wrep_rename_notes {
	uint64_t bytes;
	uint64_t last_index; /* the newest entry that may have a note on the disk */
	size_t count;
	bool has_failed; /* so the end of the file is unknown, and it takes no more notes */
};

struct wrep_rename_note {
	uint64_t index; /* of the RENAME entry */
	uint64_t id;
	const char *name;
	bool has_next; /* another note of this entry follows at once; not stored */
};

/* Notes a rename, which is durable once a note without `has_next` is added. The file must durably be moved-ID before, or else
 * its new name durably free. It may get that name afterwards. 0 or -errno. */
int wrep_rename_notes_add(struct wrep_rename_notes *notes, int state_fd,
			  const struct wrep_rename_note *note);

/* Durably makes the regular file at the note's name moved-ID, unless that exists. 0; -ENOENT: neither exists; -errno. */
int wrep_rename_take_back(int data_fd, int state_fd, const struct wrep_rename_note *note);
/* After a restart: calls `take_back` for each note behind `names_index`, newest first, and discards the notes. It may be
 * interrupted and repeated. Both return 0 or -errno. */
typedef int wrep_take_back_fn(void *ctx, const struct wrep_rename_note *note);
int wrep_rename_notes_undo(int state_fd, uint64_t names_index, wrep_take_back_fn *take_back,
			   void *ctx);
/* Removes the notes of renames durably, before a manifest of another node replaces this node's. 0 or -errno. */
int wrep_rename_notes_discard(int state_fd);

/* ---- the manifest ------------------------------------------------------------------------------- */

int wrep_current_manifest_new(struct wrep *w); /* there is none yet. 0 or -ENOMEM */
void wrep_current_manifest_free(struct wrep *w);

/* Makes `m` the current manifest without storing it, after a restart or a fetch. Takes `m`'s content. */
void wrep_current_manifest_adopt(struct wrep *w, struct wrep_manifest *m, uint64_t index);
/* Voids any snapshot that is being taken, because the databases are about to be replaced. */
void wrep_current_manifest_void(struct wrep *w);
void wrep_current_manifest_close(struct wrep *w); /* none is written any more */
/* Does the manifest rely on backlogs (db/backlog.h)? Then peers cannot use it. */
bool wrep_current_manifest_has_backlog(const struct wrep *w);

/* The path of the notes or of the mark, if the manifest relies on that file and it is removed or emptied; else NULL. No lock held.
 * [any thread] */
const char *wrep_current_manifest_lost_note(struct wrep *w);

/* The manifest's encoded size, or 0 before this process has written one. [any thread] */
size_t wrep_current_manifest_bytes(const struct wrep *w);

/* Take and release the manifest's lock, under which nobody else writes a manifest. It comes before all other locks of
 * walrepl. A snapshot does not hold it while it syncs files. */
void wrep_current_manifest_lock(struct wrep *w);
void wrep_current_manifest_unlock(struct wrep *w);
/* Takes the lock for a rename, of the file `db` unless that is NULL. False: it has to wait for a snapshot, so try again in a few
 * milliseconds. A regular file that needs at most a note waits for none. */
bool wrep_current_manifest_try(struct wrep *w, struct wrep_db *db);
/* Would that succeed? A rename asks before it takes a database's files away, which would fail the snapshot. */
bool wrep_current_manifest_is_free(struct wrep *w, struct wrep_db *db);

/* ---- a snapshot; no lock held ---- */

/* Lets a waiting rename go before the snapshot. Returns the generation: how often the databases were replaced. */
unsigned wrep_current_manifest_await_turn(struct wrep *w);
/* Begins a snapshot's draft. Until its end only wrep_current_manifest_release() changes the manifest, and only for a database
 * whose -wal is held, so the rest may be read without the lock. False: the databases were replaced since `generation`. */
bool wrep_current_manifest_begin_draft(struct wrep *w, unsigned generation);
void wrep_current_manifest_end_draft(struct wrep *w);

/* ---- with the lock held ---- */

bool wrep_current_manifest_is_closed(const struct wrep *w);
/* Could a restart find this database in the manifest, or in the one being drafted? If not, the Raft log creates it again. */
bool wrep_current_manifest_may_name(const struct wrep *w, uint64_t id);
uint64_t wrep_current_manifest_index(const struct wrep *w); /* of the snapshot; 0: there is none */
/* The manifest's record of a database, or NULL. */
const struct wrep_manifest_db *wrep_current_manifest_find(const struct wrep *w, uint64_t id);
/* Make `m` the manifest, at `index`. On success its content is not the caller's any more. 0 or -errno. */
int wrep_current_manifest_publish(struct wrep *w, struct wrep_manifest *m, uint64_t index);
/* As wrep_current_manifest_void(), with the lock held. */
void wrep_current_manifest_void_locked(struct wrep *w);
/* Can notes stand for the rename of `count` names, among which is this ID? */
bool wrep_current_manifest_takes_notes(const struct wrep *w, uint64_t id, size_t count);
/* Adds a note. False: call wrep_current_manifest_rename() instead. [applier] */
bool wrep_current_manifest_note_rename(struct wrep *w, const struct wrep_rename_note *note);
void wrep_current_manifest_note_dir(struct wrep *w);  /* counts a directory that moves by notes */
void wrep_current_manifest_note_mark(struct wrep *w); /* it relies on WREP_MOVE_MARK from now on */
/* The next two store a changed copy of the manifest, if there is one. 0, -EBUSY (none is written
 * any more), -errno. */
/* Stores a manifest in which the database relies on no -wal. */
int wrep_current_manifest_release(struct wrep *w, uint64_t id);
/* Stores a manifest in which a database, or a directory with its content, has another name. The
 * databases that move need neither a -wal nor a backlog. The ID `replaced` (0: none) is gone, and
 * all other names are the present ones, not before `index`. For a directory it also writes a first
 * manifest: its local files are not in the log, so earlier entries must not come again and take
 * them for those of a former directory. -EAGAIN: a snapshot is being taken. [applier] */
int wrep_current_manifest_rename(struct wrep *w, const struct wrep_move *move, uint64_t replaced,
				 uint64_t index);

/* Fills `m` with all names as of one entry, which is not before `index`. `*all` gets references to
 * its databases, in the same order, which is that of their IDs. 0 or -errno. */
int wrep_current_manifest_names(struct wrep *w, uint64_t index, struct wrep_manifest *m,
				struct wrep_db ***all);

#endif
