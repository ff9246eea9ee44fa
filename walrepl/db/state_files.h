/* What is kept of databases in the state directory. */
#ifndef WALREPL_DB_STATE_FILES_H
#define WALREPL_DB_STATE_FILES_H

#include <stdbool.h>
#include <stdint.h>

struct wrep;

#define WREP_MOVED_SIZE 40
void wrep_moved_name(char name[WREP_MOVED_SIZE], uint64_t id);
/* Where a database's file lies while it has no name: to where it belongs, as of entry `index`. 0, also if there is no
 * such file; or -errno. The file that has the name is removed even then, unless `index` is 0 or a restart may be repeating
 * the entry: the name might then lead to the only copy. */
int wrep_moved_place(struct wrep *w, uint64_t id, const char *name, uint64_t index);
/* Removes the file `name` if moved-ID is there to take its place. ext4 writes a file out at once when its rename
 * replaces another, which is needless beside the Raft log. The caller keeps the removed file open for its readers. */
void wrep_moved_clear_place(struct wrep *w, uint64_t id, const char *name);
int wrep_moved_tidy(struct wrep *w); /* remove what is left of them */
/* Entry `index` makes something at `path`, where the log has no name so far, and the data directory has what cannot be
 * replaced: mostly a directory. If the entry comes again after a restart, a later one made that, which comes again, too:
 * it is removed. (The start has set all else aside: snapshot/foreign.h.) Else somebody put it there, and it is moved to
 * DATA/.dqlitefs/foreign-N. 0 or -errno. */
#define WREP_FOREIGN_PREFIX "foreign-"
int wrep_make_way(struct wrep *w, const char *path, uint64_t index);

/* damaged-ID marks a file whose repair is unfinished. Setting it is durable, and returns 0 or -errno. */
#define WREP_DAMAGE_MARK_PREFIX "damaged-"
int wrep_damage_mark_set(struct wrep *w, uint64_t id);
void wrep_damage_mark_remove(struct wrep *w, uint64_t id);

/* A substitute takes the commits of a missing file, and may have their only copy. It has no name at first, because the replay
 * mostly removes the file. It is kept as substitute-ID before a -wal, a backlog or the Raft log lets go of those commits. */
#define WREP_SUBSTITUTE_PREFIX "substitute-"
/* Opens the kept substitute, or else a new one if `may_create`. A descriptor, or -1 with errno. */
int wrep_substitute_open(struct wrep *w, uint64_t id, bool may_create);
/* Creates an empty substitute-ID. A descriptor, or -1 with errno. */
int wrep_substitute_create(struct wrep *w, uint64_t id);
bool wrep_substitute_lacks_name(int fd);
/* Gives a new substitute its name, durably. 0 or -errno, as linkat(). */
int wrep_substitute_keep(struct wrep *w, uint64_t id, int fd);
void wrep_substitute_remove(struct wrep *w, uint64_t id);

#endif
