/* The level of the formats: one number for all forms in which nodes leave bytes to each other. All folders
 * use it, through raftlog.h.
 *
 * A cluster is upgraded node by node, so nodes of two versions are members side by side, and a data
 * directory may go back to the version before. Therefore a new form is read from the level on that adds it,
 * and written only when all members read that level:
 *
 *   - Each message between nodes says the level that its sender reads. A node from before the levels says
 *     nothing, which is level 1.
 *   - The leader knows the lowest level of all members, voters or not (rlog_format_level()). A member that it
 *     has not heard since it was started counts as level 1.
 *   - An entry is submitted with the level of its form (struct rlog_request). The leader refuses what a member
 *     does not read. Before the first entry of a level enters the log of a node, that node notes the level
 *     durably, in `meta`: from then on its log needs it, for good.
 *   - A node that reads less than what the log needs does not become a member, is sent no entries, and does
 *     not open such a data directory; each time a line names the remedy. Until the first entry of a new level
 *     is submitted every node may go back.
 *   - An operator can hold the level, so that this first entry waits for a command: policy.h.
 *
 * How to add a form: raise RLOG_FORMAT_LEVEL by one and add a line here; read it; where it is written, ask
 * rlog_format_level() for an entry, rlog_format_needed() for a manifest or a snapshot, which others read
 * later, and rlog_format_of() for a stream to one peer. tests/cluster/upgrades/test_former_landing.py shows that the
 * former landing does not meet it.
 *
 *   level  what it adds
 *   1      the first. Frames between nodes 1; segments and records 1, `meta` 1, snapshot 1; entries 2 and
 *          manifest 3 of walrepl; its page streams, which have no number of their own.
 *   2      a follower's answer says how far its files are (struct rlog_message)
 *   3      notes between the owners (rlog_tell()), which no entry needs; ordinary files: entries 3 and manifest 4
 *          of walrepl, SUMS of its page streams; directories renamed as one: a RENAME may name a directory, after
 *          which one may be in a younger one in a manifest
 *   4      VERIFY of its page streams
 *   5      extended attributes: entries 4 and manifest 5 of walrepl
 *   6      write delegations, forwarded entries, read indexes, notes of more than 64 bytes, and frames between nodes in
 *          LZ4 envelopes. From this level on the leader raises the log by itself, to the highest level that all members
 *          read and no hold forbids.
 *   7      entries about names and extended attributes carry their preconditions: entries 6 and manifest 7 of walrepl;
 *          read leases; renewals of recalled delegations; frames between nodes in slices (net/bulk.h)
 *   8      hard links, exchanged names, long names, and side-file suffixes on other files: entries 7 and manifest 8 of walrepl
 *   9      the cluster's settings: entries and manifests of walrepl with extended attributes of ID 0, which every
 *          leader accepts from every member; a CREATE with content: entries 8 of walrepl
 *   10     a database's commit has a time: entries 9 and manifest 9 of walrepl
 */
#ifndef RAFTLOG_FORMAT_H
#define RAFTLOG_FORMAT_H

#include <stddef.h>

/* The newest that this build reads, and may write. */
#define RLOG_FORMAT_LEVEL 10u
#define RLOG_FORMAT_NOTES 3u /* from this one on */
#define RLOG_FORMAT_DELEGATIONS 6u
#define RLOG_FORMAT_COMPRESSION 6u
#define RLOG_FORMAT_PRECONDITIONS 7u
#define RLOG_FORMAT_NAMES 8u
#define RLOG_FORMAT_SETTINGS 9u
#define RLOG_FORMAT_CONTENT 9u
#define RLOG_FORMAT_TIMES 10u

/* What 0 stands for: a node that says nothing, or a field that nobody set. */
static inline unsigned rlog_format_or_first(unsigned level)
{
	return level > 1 ? level : 1;
}

/* The lowest of `count` levels, each as rlog_format_or_first(); `own` when there are none. [any thread] */
unsigned rlog_format_lowest(unsigned own, const unsigned *levels, size_t count);

#endif
