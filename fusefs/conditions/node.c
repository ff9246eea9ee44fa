/* The predicates about a node's daemon, its disk and its configuration. */
#include <string.h>
#include "base/space.h"
#include "base/version.h"
#include "conditions/predicates.h"

#define WRITER_WAITS_MS 10000

void fsd_find_disk_hung(struct fsd_inquiry *q)
{
	const uint64_t seconds = fsd_number_at(q->status, "disk_hung_seconds");

	if (seconds)
		fsd_found(q, NULL,
			  "the disk of the data directory has not answered for %" PRIu64 " s",
			  seconds);
}

void fsd_find_request_stuck(struct fsd_inquiry *q)
{
	const uint64_t seconds = fsd_number_at(q->status, "stuck_seconds");

	if (seconds)
		fsd_found(q, NULL, "a request has been stuck for %" PRIu64 " s", seconds);
}

void fsd_find_removed(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_flag_at(q->status, "removed"));
}

/* Is the node in contact with a leader? It still names one for an election timeout after that has died, or has removed the node. */
static bool has_leader(const json_t *status)
{
	const json_t *leader = fsd_at(status, "leader");
	const json_t *member = fsd_entry_about(fsd_at(status, "members"), leader);

	return json_is_object(leader) && !json_is_false(fsd_at(member, "connected"));
}

void fsd_find_no_leader(struct fsd_inquiry *q)
{
	const char *advice = fsd_text_at(q->status, "why_no_leader");
	json_t *entry;

	if (fsd_flag_at(q->status, "partial") || fsd_flag_at(q->status, "removed") ||
	    has_leader(q->status))
		return;
	entry = fsd_found(q, NULL, "no leader");
	fsd_found_remedy(q, entry, advice[0] ? advice : q->row->remedy, NULL);
	/* As far as this node can tell. For the other members, it is only one node that cannot take over. */
	json_object_set_new(entry, "blocks_failover", json_true());
}

void fsd_find_catching_up(struct fsd_inquiry *q)
{
	if (!fsd_flag_at(q->status, "partial") && !fsd_says_at(q->status, "state", "serving"))
		fsd_found(q, NULL, "%s", fsd_text_at(q->status, "state"));
}

void fsd_find_mount_lost(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_flag_at(q->status, "unmounted"));
}

bool fsd_lacks_only_inodes(const json_t *status)
{
	return fsd_inodes_are_low(fsd_number_at(status, "disk.free_inodes"),
				  fsd_number_at(status, "disk.inodes")) &&
	       !fsd_space_is_low(fsd_number_at(status, "disk.free_bytes"),
				 fsd_number_at(status, "disk.size_bytes"));
}

/* Adds an entry if the disk has enough bytes but few inodes, which `df` without -i does not show. Returns whether it has. */
static bool find_few_inodes(struct fsd_inquiry *q)
{
	const uint64_t left = fsd_number_at(q->status, "disk.free_inodes");
	const uint64_t inodes = fsd_number_at(q->status, "disk.inodes");

	if (!fsd_lacks_only_inodes(q->status))
		return false;
	fsd_found(q, NULL,
		  "the disk of the data directory has too many files: %" PRIu64 " of %" PRIu64
		  " inodes are left",
		  left, inodes);
	return true;
}

void fsd_find_disk_full(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_flag_at(q->status, "disk_full") && !find_few_inodes(q));
}

void fsd_find_disk_low(struct fsd_inquiry *q)
{
	if (fsd_flag_at(q->status, "disk.low") && !fsd_flag_at(q->status, "disk_full") &&
	    !find_few_inodes(q))
		fsd_found(q, NULL,
			  "only %" PRIu64 " of %" PRIu64
			  " MiB are free on the disk of the data directory",
			  fsd_number_at(q->status, "disk.free_bytes") >> 20,
			  fsd_number_at(q->status, "disk.size_bytes") >> 20);
}

/* Adds an entry if reads are stale, unless an operator has chosen that, or it follows from an earlier row. */
void fsd_find_reads_stale(struct fsd_inquiry *q)
{
	const json_t *s = q->status;
	const bool is_chosen = fsd_says_at(s, "reads.mode", "eventual");

	if (json_is_false(fsd_at(s, "reads.fresh")) && !is_chosen && !fsd_entry_about(q->found, s))
		fsd_found(q, NULL, "stale: %s", fsd_text_at(s, "reads.stale_because"));
}

void fsd_find_writer_waits(struct fsd_inquiry *q)
{
	const uint64_t waits_ms = fsd_number_at(q->status, "follow_writer.waits_ms");

	/* The node itself is the obstacle, and no transaction. */
	if (waits_ms > WRITER_WAITS_MS)
		fsd_found_remedy(
			q,
			fsd_found(q, NULL, "an application has waited %" PRIu64 " s to write: %s",
				  waits_ms / 1000,
				  fsd_text_at(q->status, "follow_writer.waits_for")),
			"remove that cause, or send the application's clients to another node",
			fsd_flag_at(q->status, "follow_writer.drained")
				? "dqlitefs drain {dir} --undo"
				: NULL);
	else
		fsd_found_if(q, fsd_number_at(q->status, "delegations.waits_ms") > WRITER_WAITS_MS);
}

void fsd_find_certificate_expires(struct fsd_inquiry *q)
{
	if (fsd_text_at(q->status, "tls.warning")[0])
		fsd_found(q, NULL, "%s", fsd_text_at(q->status, "tls.warning"));
}

void fsd_find_secret_unusable(struct fsd_inquiry *q)
{
	if (fsd_text_at(q->status, "network.secret_warning")[0])
		fsd_found(q, NULL, "%s", fsd_text_at(q->status, "network.secret_warning"));
}

void fsd_find_drained(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_flag_at(q->status, "tiebreaker")
				? fsd_flag_at(fsd_member_facts(q->status, q->status, "drain"), "on")
				: fsd_flag_at(q->status, "follow_writer.drained"));
}

void fsd_find_config_missing(struct fsd_inquiry *q)
{
	if (fsd_text_at(q->status, "config.missing")[0])
		fsd_found(q, NULL, "no configuration file was read: %s does not exist",
			  fsd_text_at(q->status, "config.missing"));
}

void fsd_find_config_empty(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_flag_at(q->status, "config.empty"));
}

void fsd_find_own_file_lost(struct fsd_inquiry *q)
{
	if (fsd_text_at(q->status, "lost_own_file")[0])
		fsd_found(q, NULL, "%s in the data directory is missing or incomplete",
			  fsd_text_at(q->status, "lost_own_file"));
}

void fsd_find_restart_pending(struct fsd_inquiry *q)
{
	if (fsd_flag_at(q->status, "installed_is_newer"))
		fsd_found(q, NULL, "version %s is installed",
			  fsd_text_at(q->status, "installed_version"));
}

/* Adds an entry if the program that judges the status is newer than the daemon, and than the daemon's file: it may be in another
 * container. */
void fsd_find_daemon_older(struct fsd_inquiry *q)
{
	const char *running = fsd_string_at(q->status, "program_version");

	if (running && !fsd_flag_at(q->status, "installed_is_newer") &&
	    strverscmp(FSD_VERSION, running) > 0)
		fsd_found(q, NULL, "this command is of version %s, and the daemon of %s",
			  FSD_VERSION, running);
}
