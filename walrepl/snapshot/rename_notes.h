/* Where files of the manifest have been renamed to since it was written.
 *
 * A note spares a rename the writing of all names. The manifest keeps the old name and the Raft log keeps the entry, so a
 * restart takes each noted file back to its old name, and the entry renames it again. The notes are
 * DATA/.dqlitefs/renamed, which no release below WREP_RENAME_NOTES_LEVEL reads.
 */
#ifndef WALREPL_SNAPSHOT_RENAME_NOTES_H
#define WALREPL_SNAPSHOT_RENAME_NOTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define WREP_RENAME_NOTES_LEVEL 6u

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
};

/* The file must durably be moved-ID before, and may get its new name after success. 0 or -errno. */
int wrep_rename_notes_add(struct wrep_rename_notes *notes, int state_fd,
			  const struct wrep_rename_note *note);
/* A manifest with the names as of `names_index` is durable: removes the notes if it makes all of them needless. */
void wrep_rename_notes_outdate(struct wrep_rename_notes *notes, int state_fd, uint64_t names_index);

/* After a restart: durably makes each file that was renamed behind `names_index` moved-ID, and discards the notes. It may be
 * interrupted and repeated. 0 or -errno. */
int wrep_rename_notes_undo(int data_fd, int state_fd, uint64_t names_index);
/* Removes them durably, before a manifest of another node replaces this node's. 0 or -errno. */
int wrep_rename_notes_discard(int state_fd);

#endif
