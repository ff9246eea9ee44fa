/* The files in the state directory by which a restart finds what was renamed since the last snapshot. */
#ifndef WALREPL_RENAME_NOTES_H
#define WALREPL_RENAME_NOTES_H

struct wrep;

/* Returns the static path, below the data directory, of one that another program has removed or emptied; or NULL. In the first case
 * it has asked for a snapshot, which makes the files needless. [any thread that may wait] */
const char *wrep_rename_notes_keep(struct wrep *w);

#endif
