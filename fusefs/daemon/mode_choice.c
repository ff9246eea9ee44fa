/* See mode_choice.h. */
#include "daemon/mode_choice.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "banner.h"
#include "base/carry.h"
#include "base/json.h"
#include "base/log.h"
#include "base/mode_values.h"
#include "base/values.h"
#include "daemon/checks.h"
#include "daemon/daemon.h"
#include "daemon/last_mount.h"
#include "daemon/notice.h"
#include "migrate/migration.h"

#define MEMBER_MS 500	/* for one member's banner */
#define MEMBERS_MS 1000 /* after which no further member is asked */
#define JOINING_MS 4000 /* for the banner of the node to join, which may have just started */
#define RETRY_US 20000

json_t *fsd_mode_record(const json_t *any)
{
	const json_t *previous = fsd_at(any, "previous");

	if (!fsd_number_at(any, "id"))
		return NULL;
	return json_pack("{s:i, s:i, s:o, s:o*}", "id", (int)(fsd_number_at(any, "id") & INT_MAX),
			 "revision", (int)(fsd_number_at(any, "revision") & INT_MAX), "values",
			 fsd_mode_valid(fsd_at(any, "values")), "previous",
			 previous ? fsd_mode_valid(previous) : NULL);
}

/* ---- what the cluster has ----------------------------------------------------------------------- */

static json_t *read_copy(const struct fsd_start *st)
{
	char path[PATH_MAX + 32];
	json_auto_t *copy = NULL;

	snprintf(path, sizeof(path), "%s/%s/%s", st->data, FSD_STATE_DIR, FSD_MODE_FILE);
	copy = st->has_raft ? json_load_file(path, 0, NULL) : NULL;
	return json_pack("{s:o*, s:o*, s:o*, s:O*}", "record",
			 fsd_mode_record(fsd_at(copy, "record")), "given",
			 json_incref(fsd_at(copy, "given")), "peers",
			 json_incref(fsd_at(copy, "peers")), "timeout", fsd_at(copy, "timeout"));
}

/* The banner of the node to join. rlog_join() explains why there is none. */
static json_t *ask_peer(const struct fsd_start *st)
{
	const uint64_t until_ms = rlog_clock_ms() + JOINING_MS;
	const uint64_t claim =
		st->token_tls && st->has_identity ? st->fs->daemon->identity.claim : 0;
	char text[RLOG_BANNER_SIZE];

	while (!rlog_banner_read(st->peer, st->token_tls ? st->token_tls : st->fs->daemon->tls,
				 claim, JOINING_MS, text)) {
		if (text[0] || rlog_clock_ms() >= until_ms)
			return json_loads(text, 0, NULL);
		usleep(RETRY_US);
	}
	return NULL;
}

/* Takes each newer record that a member has into `copy`. Returns whether a member has a leader. */
static bool ask_members(const struct fsd_start *st, json_t *copy)
{
	const uint64_t until_ms = rlog_clock_ms() + MEMBERS_MS;
	const json_t *peers = fsd_at(copy, "peers");

	for (size_t i = 0; i < json_array_size(peers) && rlog_clock_ms() < until_ms; i++) {
		char text[RLOG_BANNER_SIZE];
		const int rv = rlog_banner_read(fsd_array_text(peers, i), st->fs->daemon->tls, 0,
						MEMBER_MS, text);
		json_auto_t *banner = rv ? NULL : json_loads(text, 0, NULL);

		if (fsd_number_at(banner, "id") != fsd_number_at(copy, "record.id"))
			continue;
		if (fsd_number_at(banner, "revision") >= fsd_number_at(copy, "record.revision"))
			json_object_set_new(copy, "record", fsd_mode_record(banner));
		if (fsd_flag_at(banner, "led"))
			return true;
	}
	return false;
}

/* ---- the choice --------------------------------------------------------------------------------- */

struct choosing {
	const struct fsd_start *st;
	struct fsd_mode_choice *choice;
	const json_t *cluster;
	json_t *wanted; /* the given values, and the defaults of the others */
	json_t *ignored, *refused;
	bool is_alone, has_leader;
};

static json_t *defaults(const struct fsd_start *st)
{
	/* A migration, which comes later in the start, lets followers write. */
	const bool follows = !st->has_identity || st->fs->daemon->identity.lead_follows ||
			     fsd_migration_is_due(st->data);

	return json_pack("{s:s, s:s, s:s, s:o}", FSD_MODE_FOLLOW, follows ? "on" : "off",
			 FSD_MODE_LOCKS, "node", FSD_MODE_XATTRS, "off", FSD_MODE_ELECTION,
			 json_sprintf("%u", (unsigned)RLOG_ELECTION_TIMEOUT_MS));
}

static bool is_new(const struct fsd_mode_choice *choice, const char *name)
{
	return !fsd_says_at(choice->given, name, fsd_text_at(choice->before, name));
}

/* Does this start change the cluster's value? A missing option does so only in setup's file, and as a part of --mode=single. */
static bool is_wished(const struct choosing *c, const char *name)
{
	const bool is_of_setup = c->st->options->is_of_setup;
	const bool is_given = fsd_at(c->choice->given, name);

	if (!c->choice->before)
		return false;
	if (!strcmp(name, FSD_MODE_LOCKS) && !is_given &&
	    fsd_says_at(c->choice->wishes, FSD_MODE_FOLLOW, "off"))
		return true;
	if (!is_new(c->choice, name) || (!is_given && !is_of_setup))
		return false;
	if (c->is_alone || (is_of_setup && !fsd_mode_is_part(name)))
		return true;
	return !strcmp(name, FSD_MODE_ELECTION) && !c->has_leader;
}

static void choose_value(const struct choosing *c, const char *name)
{
	json_t *wanted = fsd_at(c->wanted, name);
	/* A machine may join with an invitation from before the change. */
	const bool yields = c->st->options->is_of_setup && !fsd_mode_is_part(name);

	json_object_set(c->choice->own, name, wanted);
	if (!fsd_mode_conflicts_in(c->wanted, c->cluster, name))
		return;
	if (is_wished(c, name)) {
		json_object_set(c->choice->wishes, name, wanted);
		return;
	}
	json_object_set(c->choice->own, name, fsd_at(c->cluster, name));
	if (fsd_at(c->choice->given, name))
		json_object_set(is_new(c->choice, name) && !yields ? c->refused : c->ignored, name,
				wanted);
}

/* Warns of the ignored options, and keeps them out of the next mount. */
static void drop_ignored(const struct choosing *c)
{
	const struct fsd_options *options = c->st->options;

	fsd_notice(options, 'W', "the cluster has %s now, so this node ignores %s%s%s",
		   fsd_mode_words(c->cluster, c->ignored).text,
		   fsd_mode_words(c->choice->given, c->choice->own).text,
		   options->config ? ": correct " : "", options->config ? options->config : "");
	for (const char *const *name = fsd_mode_names; *name; name++)
		if (fsd_at(c->ignored, *name))
			fsd_words_drop(options->lasting, *name);
	if (fsd_mode_conflicts(c->ignored, c->cluster))
		fsd_words_drop(options->lasting, "mode");
}

static int refuse(const struct choosing *c)
{
	const struct fsd_mode_words given = fsd_mode_words(c->choice->given, c->choice->own);

	return fsd_fail(
		c->st->errmsg, -EINVAL,
		"%s contradicts the cluster, which has %s: leave that option out, or change "
		"all nodes by running on a member: dqlitefs settings MOUNTPOINT %s",
		given.text, fsd_mode_words(c->cluster, c->refused).text, given.text);
}

static void apply(struct fsd *fs, const json_t *own)
{
	const uint64_t previous_ms =
		MIN(fsd_number_at(fs->daemon->mode.copy, "timeout"), FSD_ELECTION_MAX_MS);

	/* While a tiebreaker leads, each server writes as its own mode allows. */
	fs->follow_writer = !fsd_says_at(own, FSD_MODE_FOLLOW, "off");
	fs->cluster_locks = fs->follow_writer || fsd_says_at(own, FSD_MODE_LOCKS, "cluster");
	fs->xattrs = !fsd_says_at(own, FSD_MODE_XATTRS, "off");
	fs->daemon->election_timeout_ms = (unsigned)fsd_number_at(own, FSD_MODE_ELECTION);
	fs->daemon->mode.previous_timeout_ms =
		(unsigned)MAX(previous_ms, fs->daemon->election_timeout_ms);
	fs->awaits_mode =
		fsd_mode_conflicts(own, fsd_at(fs->daemon->mode.copy, "record.previous")) ||
		fsd_mode_conflicts(fs->daemon->mode.wishes,
				   fsd_at(fs->daemon->mode.copy, "record.values"));
}

int fsd_mode_choose(struct fsd_start *st, bool may_join)
{
	const bool is_tiebreaker = st->options->member.role == FSD_ROLE_TIEBREAKER;
	struct fsd_mode_choice *choice = &st->fs->daemon->mode;
	json_auto_t *wanted = defaults(st);
	json_auto_t *ignored = json_object();
	json_auto_t *refused = json_object();
	json_auto_t *banner = may_join && !st->has_raft && st->peer ? ask_peer(st) : NULL;
	struct choosing c = {st, choice, .wanted = wanted, .ignored = ignored, .refused = refused};

	*choice = (struct fsd_mode_choice){.own = json_object(),
					   .wishes = json_object(),
					   .given = st->options->shared,
					   .copy = read_copy(st)};
	choice->before = fsd_at(choice->copy, "given");
	if (!st->has_raft && st->peer)
		json_object_set_new(choice->copy, "peers", json_pack("[s]", st->peer));
	if (banner)
		json_object_set_new(choice->copy, "record", fsd_mode_record(banner));
	else if (may_join && fsd_is_successor()) /* the copy is current, and applications wait */
		c.has_leader = true;
	else if (fsd_at(choice->copy, "record"))
		c.has_leader = ask_members(st, choice->copy);
	c.is_alone = !json_array_size(fsd_at(choice->copy, "peers"));
	c.cluster = fsd_at(choice->copy, "record.values");
	json_object_update(wanted, choice->given);
	if (!is_tiebreaker) {
		choose_value(&c, FSD_MODE_FOLLOW);
		if (fsd_says_at(choice->own, FSD_MODE_FOLLOW, "on"))
			json_object_set_new(wanted, FSD_MODE_LOCKS, json_string("cluster"));
		choose_value(&c, FSD_MODE_LOCKS);
		choose_value(&c, FSD_MODE_XATTRS);
	}
	choose_value(&c, FSD_MODE_ELECTION);
	if (json_object_size(refused))
		return refuse(&c);
	if (json_object_size(ignored))
		drop_ignored(&c);
	apply(st->fs, choice->own);
	return 0;
}
