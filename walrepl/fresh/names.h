/* This node confirms another node's change to a name that its kernel may keep (gate.h).
 *
 * It answers when the applier has carried the change out and the host has expired the kernel's names. The expiry needs
 * the kernel's lock on a directory, and an application may hold that lock while its own change waits for the asking
 * node. So the expiry is waited for only briefly. No path depends on it: the kernel keeps no name of a directory, and the host
 * answers ESTALE for the previous name of a database. The exception is a removed database that applications still have
 * open. If its name does not expire in time, the node declares itself stale before it answers.
 */
#ifndef WALREPL_FRESH_NAMES_H
#define WALREPL_FRESH_NAMES_H

#include "base/wrep.h"
#include "fresh/note.h"

/* A WREP_FRESH_CONFIRM with WREP_SUBJECT_NAMES has arrived. No lock held. [raftlog's thread] */
void wrep_fresh_names_asked(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note);

#endif
