/* No file in the Raft log has the name of a database's -wal, -shm or -journal, because the two would share a backing file.
 *
 * An entry that would break this rule is refused: a new name beside a database, or a COMMIT that makes a database beside such a
 * name. No file has a side-file suffix below format level 8, so earlier entries are never refused. A directory could have
 * one, so directories count only for entries of that level.
 *
 * The rule reads both names and versions, which a manifest has from different moments. So the manifest lists the refused entries
 * (multi_list.h), and a replay up to `judged_until` follows that list. One thread at a time.
 */
#ifndef WALREPL_STATE_SIDE_NAMES_H
#define WALREPL_STATE_SIDE_NAMES_H

#include "state/name_tree.h"
#include "state/state.h"

/* The file that `path` would be a side file of, whatever its content; or NULL. */
const struct wrep_tree_node *wrep_side_names_base(const struct wrep_replicated *s,
						  const char *path);
/* Would `e` break the rule of side names if it gave `n` the name `path`? `n` is NULL for a new name. */
bool wrep_side_names_bar_name(const struct wrep_replicated *s, const struct wrep_entry *e,
			      const struct wrep_tree_node *n, const char *path);
/* Would this COMMIT make a database while another file has the name of one of its side files? */
bool wrep_side_names_bar_commit(const struct wrep_replicated *s, const struct wrep_change *c);
/* Decides entry `index`, which is no GROUP, by `is_barred`; in a replay, by the manifest. 0; -EPERM: it is refused; -ENOMEM. */
int wrep_side_names_judge(struct wrep_replicated *s, uint64_t index, bool is_barred);

#endif
