/* Conditions of setup's shared options. They read the topic "options": daemon/app/shared_options.h. */
#include <stdio.h>
#include <string.h>
#include "base/addr.h"
#include "base/instance.h"
#include "conditions/predicates.h"

#define HOST_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.:-_%"
#define COMMAND_SIZE 1024

static const json_t *options_of(const struct fsd_inquiry *q, const json_t *member)
{
	return fsd_member_facts(q->status, member, "options");
}

static const json_t *current(const struct fsd_inquiry *q)
{
	return fsd_at(options_of(q, q->status), "current");
}

static bool has_finished(const struct fsd_inquiry *q, const json_t *member)
{
	return fsd_flag_at(options_of(q, member), "finished");
}

static bool has_current(const struct fsd_inquiry *q, const json_t *member)
{
	return json_equal(fsd_at(options_of(q, member), "digest"), fsd_at(current(q), "digest"));
}

/* A connected member whose `setup` has finished with the current options, or NULL. */
static const json_t *find_source(const struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (has_finished(q, member) && has_current(q, member))
			return member;
	return NULL;
}

/* Sets the entry's command to fetch the invitation of `source`. A member chooses its own address, so only a plain host gets in. */
static void advise_copy(const struct fsd_inquiry *q, json_t *entry, const json_t *source)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE], command[COMMAND_SIZE];
	const char *instance = FSD_UNITS_INSTANCE(q->mountpoint);
	const bool is_plain = !fsd_addr_split(fsd_text_at(source, "address"), host, port) &&
			      !host[strspn(host, HOST_CHARACTERS)];

	if (snprintf(command, sizeof(command),
		     "ssh root@%s cat " FSD_UNITS_ETC
		     "/setup/%s.invitation | dqlitefs setup --join -",
		     is_plain ? host : "MACHINE",
		     strchr(instance, '\\') ? "\"'$(systemd-escape --path {mountpoint})'\""
					    : instance) < (int)sizeof(command))
		fsd_found_remedy(q, entry, q->row->remedy, command);
}

/* Would `setup` on `source` pass its options to `member`? */
static bool reaches(const struct fsd_inquiry *q, const json_t *source, const json_t *member)
{
	FSD_EACH(address, fsd_at(options_of(q, source), "reaches"))
		if (json_equal(address, fsd_at(member, "address")))
			return fsd_number_at(options_of(q, source), "revision") >
			       fsd_number_at(options_of(q, member), "revision");
	return false;
}

static void add_difference(struct fsd_inquiry *q, const json_t *member)
{
	const json_t *source = find_source(q);
	const json_t *author = fsd_entry_about(fsd_at(q->status, "members"), current(q));
	json_t *entry =
		fsd_found(q, member, "%s lacks the current options of setup, which %s has",
			  fsd_text_at(member, "address"),
			  source || author ? fsd_text_at(source ? source : author, "address")
					   : "another machine");

	if (source && reaches(q, source, member))
		fsd_found_remedy(q, entry, "pass them on from the machine that has them",
				 "dqlitefs setup {dir}");
	else if (source)
		advise_copy(q, entry, source);
	else
		fsd_found_remedy(
			q, entry,
			"wait until that machine can pass them on, or take its change back",
			"dqlitefs setup {dir} --keep-options");
}

static void find_differences(struct fsd_inquiry *q, bool of_tiebreakers)
{
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (current(q) && has_finished(q, member) && !has_current(q, member) &&
		    fsd_flag_at(member, "tiebreaker") == of_tiebreakers)
			add_difference(q, member);
}

void fsd_find_options_differ(struct fsd_inquiry *q)
{
	find_differences(q, false);
}

void fsd_find_tiebreaker_options_differ(struct fsd_inquiry *q)
{
	find_differences(q, true);
}

void fsd_find_setup_unfinished(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (options_of(q, member) && !has_finished(q, member))
			fsd_found(q, member, "setup has not finished applying its options on %s",
				  fsd_text_at(member, "address"));
}
