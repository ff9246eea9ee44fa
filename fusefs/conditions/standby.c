/* The predicates about the proofs that each `run` reports: supervise/run/prover.h. */
#include <stdio.h>
#include <string.h>
#include "base/outdated.h"
#include "base/text.h"
#include "conditions/predicates.h"
#include "conditions/uses.h"

static const json_t *proof_of(const struct fsd_inquiry *q, const json_t *member)
{
	return fsd_member_facts(q->status, member, "application");
}

/* Adds the entry "ADDRESS `what` (CAUSE)" for the leader, or for each other member, whose proof has failed. */
static void find_unfit(struct fsd_inquiry *q, bool of_leader, const char *what)
{
	FSD_EACH(member, fsd_at(q->status, "members")) {
		const char *missing = fsd_text_at(proof_of(q, member), "missing");

		if (missing[0] &&
		    fsd_is_same_node(fsd_at(q->status, "leader"), member) == of_leader)
			fsd_found(q, member, "%s %s (%s)", fsd_text_at(member, "address"), what,
				  missing);
	}
}

void fsd_find_standby_unfit(struct fsd_inquiry *q)
{
	find_unfit(q, false, "cannot take over");
}

void fsd_find_leader_unfit(struct fsd_inquiry *q)
{
	find_unfit(q, true, "could not start the application again");
}

/* Until a claim has moved the clients again, the provider may fail for every standby. */
static void found_unclaimed(struct fsd_inquiry *q, const json_t *report)
{
	json_t *entry = fsd_found(q, report, "the --claim command failed on %s when that last led",
				  fsd_text_at(report, "address"));

	fsd_found_remedy(q, entry,
			 "check the provider and the token there, and prove the repair with a tour",
			 q->row->command);
	if (fsd_says_at(report, "claim_failed", "last-move"))
		json_object_set_new(entry, "blocks_failover", json_true());
}

void fsd_find_standby_failed(struct fsd_inquiry *q)
{
	FSD_EACH(report, fsd_at(q->status, "application")) {
		if (!fsd_says_at(report, "state", "standby"))
			continue;
		if (fsd_string_at(report, "claim_failed"))
			found_unclaimed(q, report);
		else if (fsd_flag_at(proof_of(q, report), "has_failed"))
			fsd_found(q, report,
				  "the application has not run on %s since it failed there (%s)",
				  fsd_text_at(report, "address"),
				  fsd_text_at(report, "last_failure"));
	}
}

/* Do both proofs have a text at `key`, and are these different? */
static bool differ(const json_t *a, const json_t *b, const char *key)
{
	return fsd_text_at(a, key)[0] && fsd_text_at(b, key)[0] &&
	       !fsd_says_at(a, key, fsd_text_at(b, key));
}

/* A package's script that writes the replicated files fails on a standby, and so does every later run of apt there. */
#define THROUGH_EXEC ", through 'dqlitefs app exec {dir} -- COMMAND'"

static const char *const version_remedies[] = {
	[FSD_VERSION_OF_PACKAGES] =
		"install the same versions of these packages on both" THROUGH_EXEC,
	[FSD_VERSION_OF_IMAGES] =
		"copy the image with 'save' and 'load' of Docker or Podman, and replace the containers of the old image",
	[FSD_VERSION_OF_PROGRAM] = "install the same program on both",
};

/* With an equal program, the difference is in the packages that own the directories. */
static const char *version_remedy(const json_t *its, const json_t *leader, const char *key)
{
	const enum fsd_version_kind kind = fsd_version_kind(fsd_text_at(leader, key));
	const bool is_equal = kind == FSD_VERSION_OF_PROGRAM && !differ(its, leader, "version");

	return version_remedies[is_equal ? FSD_VERSION_OF_PACKAGES : kind];
}

/* A package that is not the application's own only lowers the rank. Once it bans the member, the proof fails instead. */
static void add_behind(struct fsd_inquiry *q, const json_t *member)
{
	json_t *entry =
		fsd_found(q, member,
			  "%s still has %s, which 'dqlitefs app exec' has replaced elsewhere",
			  fsd_text_at(member, "address"),
			  fsd_text_at(proof_of(q, member), "behind"));

	fsd_found_remedy(q, entry, "upgrade that package there" THROUGH_EXEC, NULL);
	json_object_set_new(entry, "blocks_failover", json_false());
}

static void add_unfinished(struct fsd_inquiry *q, const json_t *member, const json_t *package)
{
	fsd_found_remedy(
		q,
		fsd_found(q, member, "the package %s is %s on %s", fsd_text_at(package, "name"),
			  fsd_text_at(package, "state"), fsd_text_at(member, "address")),
		fsd_says_at(package, "state", "half-installed")
			? "install it again there" THROUGH_EXEC
			: "run 'dqlitefs app exec {dir} -- dpkg --configure --pending' there, because only the leader can write",
		NULL);
}

void fsd_find_standby_differs(struct fsd_inquiry *q)
{
	const json_t *leader = proof_of(q, fsd_at(q->status, "leader"));

	FSD_EACH(member, fsd_at(q->status, "members")) {
		const json_t *its = proof_of(q, member);
		const char *address = fsd_text_at(member, "address");
		const char *key = fsd_versions_key(its, leader);
		const json_t *unfinished = fsd_uses_at(q->status, member, "unfinished");

		if (unfinished && its && its != leader)
			add_unfinished(q, member, unfinished);
		else if (fsd_versions_differ(its, leader))
			fsd_found_remedy(
				q,
				fsd_found(q, member,
					  "%s has another version of %s (%s) than the leader (%s)",
					  address, fsd_text_at(its, "name"), fsd_text_at(its, key),
					  fsd_text_at(leader, key)),
				version_remedy(its, leader, key), NULL);
		else if (differ(its, leader, "id_map"))
			fsd_found_remedy(
				q,
				fsd_found(
					q, member,
					"Docker's userns-remap on %s (%s) differs from the leader's (%s)",
					address, fsd_text_at(its, "id_map"),
					fsd_text_at(leader, "id_map")),
				"give both the same userns-remap, /etc/subuid and /etc/subgid",
				NULL);
		else if (differ(its, leader, "checksum") &&
			 differ(its, leader, "nameless_checksum"))
			fsd_found_remedy(
				q,
				fsd_found(q, member,
					  "the settings of %s on %s differ from the leader's",
					  fsd_text_at(its, "name"), address),
				"give both the same unit files or Compose files, or create the container alike; "
				"then remove a Compose project's old containers on the standby",
				NULL);
		else if (fsd_at(its, "behind"))
			add_behind(q, member);
	}
}

void fsd_find_packages_not_compared(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (fsd_flag_at(proof_of(q, member), "lacks_packages"))
			fsd_found(q, member, "%s has neither dpkg nor rpm, so " FSD_UNCOMPARED,
				  fsd_text_at(member, "address"));
}

void fsd_find_unit_disabled(struct fsd_inquiry *q)
{
	static const char *const kinds[] = {"dqlitefs",		"dqlitefs-run",
					    "dqlitefs-address", "dqlitefs-archive",
					    "dqlitefs-notify",	NULL};

	FSD_EACH(member, fsd_at(q->status, "members")) {
		char command[256] = "systemctl enable", names[128] = "";

		for (const char *const *kind = kinds; *kind; kind++) {
			if (!fsd_flag_at(fsd_at(proof_of(q, member), "disabled"), *kind))
				continue;
			FSD_APPEND(command, " %s@{instance}", *kind);
			FSD_APPEND(names, "%s%s@", names[0] ? ", " : "", *kind);
		}
		if (names[0])
			fsd_found_remedy(q,
					 fsd_found(q, member,
						   "%s would not start %s at its next boot",
						   fsd_text_at(member, "address"), names),
					 q->row->remedy, command);
	}
}
