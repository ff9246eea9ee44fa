/* Chooses the values (base/mode_values.h) with which a node starts, before it joins or opens its Raft log.
 *
 * The cluster's record (mode.h) comes from a running member's banner, or from the node's own copy. An option that contradicts it:
 *
 *   the last start had it too      is ignored with a warning, so that no change of the cluster keeps a node from starting
 *   on the only member             changes the cluster's value
 *   an election timeout, while     does so too, because the stored one may be the cause
 *   no member has a leader
 *   from `setup`, but the mode     does so too, because setup gives it to all machines in turn
 *   any other                      is refused
 *
 * The copy is DATA/.dqlitefs/settings: {"record": RECORD, "given": VALUES, "peers": [ADDRESS, ...], "timeout": MS}. The last is the
 * longest election timeout of this node on which a lease may rest. A node that has lost the copy starts with its own options, and
 * mode.h keeps it from serving with a wrong mode.
 */
#ifndef FUSEFS_DAEMON_MODE_CHOICE_H
#define FUSEFS_DAEMON_MODE_CHOICE_H

#include <jansson.h>

#define FSD_MODE_FILE "settings" /* in the state directory */

struct fsd_start;

/* Constant once it is made, and never freed. */
struct fsd_mode_choice {
	json_t *own;		      /* the values in use */
	json_t *wishes;		      /* those of them that are to replace the cluster's */
	json_t *given, *before;	      /* the options of this start, and of the last one */
	json_t *copy;		      /* the file, with the newest record */
	unsigned previous_timeout_ms; /* its "timeout", or the one in use if that is longer */
};

/* Sets the daemon's choice, and the fields of struct fsd that follow from it. A new node asks the one that it joins only with
 * `may_join`. Changes nothing on disk. Returns 0, or -EINVAL with one line. [main thread] */
int fsd_mode_choose(struct fsd_start *st, bool may_join);

/* The valid parts of a record from a disk or a peer, as a new object; NULL if it is none. */
json_t *fsd_mode_record(const json_t *any);

#endif
