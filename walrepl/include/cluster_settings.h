/* The cluster's settings: a few named texts that the Raft log orders with the files, and that only the host gives a meaning.
 *
 * A node that shows a change of a file also has every setting that was committed before it. Every member can change a setting,
 * even if only the leader may write files. All settings share WREP_XATTR_ROOM, and the name of a removed one keeps its room.
 *
 * Any thread may call these functions, with no lock of walrepl held.
 */
#ifndef WALREPL_CLUSTER_SETTINGS_H
#define WALREPL_CLUSTER_SETTINGS_H

#include "walrepl.h"

#define WREP_SETTING_SIZE 1001 /* of a value, with its NUL */

/* Copies the value that this node knows. Returns false, with an empty `out`, if the setting has none. Waits for nothing. */
bool wrep_setting_get(struct wrep *w, const char *name, char out[WREP_SETTING_SIZE]);

/* Proposes a value; NULL or "" removes it. Returns WREP_PENDING, -E2BIG or -ENOMEM.
 * `op` ends within the commit timeout: with 0 when this node shows the value; -EROFS without a leader; -ENOSPC if the settings
 * or the leader's disk have no room; or -EIO if the outcome is unknown. It is also unknown to a node that lags by more
 * than that timeout, or gets a snapshot meanwhile. A snapshot ends a change that was not sent yet with -EROFS. */
int wrep_setting_set(struct wrep *w, const char *name, const char *value, struct wrep_op *op);

/* Returns a number that rises with each change of any setting, and is never 0. Read it before the values. */
uint64_t wrep_settings_version(struct wrep *w);
/* As wrep_setting_set(), but `op` ends with WREP_OUTDATED unless the settings still have `version`; 0 stands for any. This node
 * then shows the change that came between. A version needs format level 11. */
int wrep_setting_replace(struct wrep *w, const char *name, const char *value, uint64_t version,
			 struct wrep_op *op);

/* The Raft log index of the last entry that may have changed data, among those delivered since the daemon started; or 0.
 * Settings, times, and new files and directories that are empty do not count. */
uint64_t wrep_last_change_of_files(struct wrep *w);

#endif
