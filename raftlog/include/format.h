/* The format level: one number for all forms in which nodes leave bytes to each other. All folders use it, through
 * raftlog.h.
 *
 * A cluster is upgraded node by node, so a node runs beside the previous release, and may be rolled back to it. A new form
 * is therefore read from the level that adds it, and written only when all members read that level:
 *
 *   - Each message between nodes carries the level that its sender reads, and the level that its sender's log needs.
 *   - The leader knows the lowest level of all members, voters or not (rlog_format_level()). A member that it has not
 *     heard since its start counts as RLOG_FORMAT_OLDEST.
 *   - The leader raises the log to that level by itself, unless an operator holds it (policy.h). It refuses an entry
 *     (struct rlog_request) that a member does not read.
 *   - A node stores a level in `meta` before the first entry of that level. From then on its log needs it, for good.
 *   - A node that reads less than the log needs does not become a member, is sent no entries, and does not open such a
 *     data directory.
 *
 * No node runs below RLOG_FORMAT_OLDEST. New logs begin there. A node opens no older log, joins no older cluster and
 * follows no older leader. A follower's log may be older, because the leader's first message raises it. Stored data of
 * every level stays readable: a log keeps its entries when it is raised, and an entry has the lowest version that can
 * express it.
 *
 * To add a form, raise RLOG_FORMAT_LEVEL by one, add a line here, and read the form. Before writing it, ask
 * rlog_format_level() for an entry, rlog_format_needed() for a manifest or a snapshot, which others read later, and
 * rlog_format_of() for a stream to one peer. After a release, RLOG_FORMAT_OLDEST rises to that release's level.
 *
 *   level  newest forms
 *   10     frames 1, segments and records 1, `meta` 2, snapshot 1; entries 9 and manifest 9 of walrepl
 *   11     the banner in JOINED (banner.h); the setting "mode", which every member obeys (fusefs/daemon/mode.h);
 *          ROUTED notes (server/notes.c)
 */
#ifndef RAFTLOG_FORMAT_H
#define RAFTLOG_FORMAT_H

/* The newest that this build reads, and may write. */
#define RLOG_FORMAT_LEVEL 11u
/* The lowest at which a node runs: that of the previous release. */
#define RLOG_FORMAT_OLDEST 10u
/* What an operator does about a cluster below RLOG_FORMAT_OLDEST. */
#define RLOG_FORMAT_REMEDY                                                                 \
	"run 'dqlitefs upgrade finalize' on that cluster under 0.10.0, or 'dqlitefs upgrade " \
	"finalize --data DIR' on each stopped node"

#endif
