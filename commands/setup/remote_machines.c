/* See remote_machines.h. */
#include "setup/remote_machines.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/addr.h"
#include "client/client.h"
#include "client/site.h"
#include "conditions/inquiry.h"
#include "format.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/interrupt.h"
#include "setup/base/machine.h"
#include "setup/base/result.h"
#include "setup/base/warnings.h"
#include "setup/data/places.h"
#include "setup/remote_setup.h"
#include "setup/steps.h"
#include "setup/survey/network.h"
#include "setup/units/await.h"
#include "setup/units/mount_only.h"

#define BUSY_S 3600		      /* a machine may be copying the data */
#define CLEARLY_MORE_BYTES (5u << 20) /* an unused database can have a -wal of 4 MiB */
#define NEWEST_REVISION "9000000000000000000"

static struct other {
	struct other *next;
	struct fsd_remote_setup remote;
	const char *name;	/* the destination as typed, here or on another machine */
	const char *address;	/* of its node; NULL until a named machine has told it */
	const char *advertise;	/* for a new machine behind NAT; or NULL */
	enum fsd_plan_key list; /* the option that names it, or FSD_PLAN_MACHINES */
	enum { UNTRIED, UNREACHED, REACHED, REFUSING, CHECKED, DONE } state;
	bool is_new;	  /* its dry run has shown that it is no member yet */
	bool was_retired; /* and that it still holds the application, after it left a cluster */
	bool is_invited;  /* this run has let it change */
} * others;

/* ---- the list ----------------------------------------------------------------------------------- */

static bool is_named(const struct other *o)
{
	return o->list != FSD_PLAN_MACHINES;
}

static struct other *find(const char *address)
{
	struct other *o = others;

	while (o && !(o->address && !strcmp(o->address, address)))
		o = o->next;
	return o;
}

static struct other *add(enum fsd_plan_key list, const char *name, const char *address)
{
	struct other **end = &others;

	while (*end)
		end = &(*end)->next;
	*end = malloc(sizeof(**end));
	if (!*end)
		abort();
	**end = (struct other){.remote.ssh.destination = name,
			       .name = name,
			       .address = address,
			       .list = list};
	return *end;
}

static bool names_machines(const struct fsd_plan *plan)
{
	return plan->of[FSD_PLAN_MACHINE] || plan->of[FSD_PLAN_TIEBREAKER];
}

static void add_named(const struct fsd_plan *plan)
{
	FSD_EACH_KEY(key, FSD_KEY_PENDING)
		if (fsd_plan_is(key, FSD_KEY_COMMAS))
			FSD_EACH_STRING(name, fsd_plan_list(plan, key))
				add(key, name, NULL);
}

/* The ssh destination of a machine whose node has moved from `previous` to `address`: `name`, unless that is the previous
 * host. */
static const char *renamed(const char *name, const char *previous, const char *address)
{
	return strcmp(name, fsd_ssh_destination_at(previous, name))
		       ? name
		       : fsd_ssh_destination_at(address, name);
}

static void add_remembered(const struct fsd_job *job)
{
	const char *words = job->plan.of[FSD_PLAN_MACHINES];
	const char *const *recorded = job->record.of;
	const char *own =
		recorded[recorded[FSD_PLAN_ADVERTISE] ? FSD_PLAN_ADVERTISE : FSD_PLAN_LISTEN];
	char *rest = words ? fsd_setup_text("%s", words) : NULL;

	for (char *name; (name = strsep(&rest, " "));) {
		const char *address = strsep(&name, "=");

		if (!name || !fsd_ssh_is_destination(name))
			continue;
		if (own && !strcmp(address, own) && strcmp(own, fsd_job_address(job)) != 0) {
			name = fsd_setup_text("%s", renamed(name, own, fsd_job_address(job)));
			address = fsd_job_address(job);
		}
		for (struct other *o = others; o; o = o->next)
			if (!o->address && !strcmp(o->name, name))
				o->address = address;
		if (!find(address))
			add(FSD_PLAN_MACHINES, name, address);
	}
	if (others && !find(fsd_job_address(job)))
		add(FSD_PLAN_MACHINES, fsd_ssh_destination_at(fsd_job_address(job), others->name),
		    fsd_job_address(job));
	if (others)
		find(fsd_job_address(job))->state = DONE;
}

static void append(const char **list, const char *separator, const char *item)
{
	*list = *list ? fsd_setup_text("%s%s%s", *list, separator, item) : item;
}

static void write_lists(struct fsd_job *job)
{
	const char **of = job->plan.of;

	of[FSD_PLAN_MACHINES] = of[FSD_PLAN_MACHINE] = of[FSD_PLAN_TIEBREAKER] = NULL;
	for (const struct other *o = others; o; o = o->next) {
		if (!o->address)
			continue;
		append(&of[FSD_PLAN_MACHINES], " ", fsd_setup_text("%s=%s", o->address, o->name));
		if (is_named(o) && o->state != DONE)
			append(&of[o->list], ",", o->name);
	}
}

/* ---- what the cluster knows --------------------------------------------------------------------- */

static json_t *member_at(const json_t *status, const char *address)
{
	const json_t *members = json_object_get(status, "members");

	FSD_EACH(member, members)
		if (fsd_says_at(member, "address", address))
			return member;
	return NULL;
}

static bool needs_invitation(const struct fsd_job *job, const json_t *status, const struct other *o)
{
	const char *revision = job->plan.of[FSD_PLAN_REVISION], *node;
	json_t *options;

	if (o->state == DONE || is_named(o))
		return o->state != DONE;
	node = fsd_string_at(member_at(status, o->address), "node");
	options =
		json_object_get(json_object_get(json_object_get(status, "facts"), node), "options");
	return node &&
	       (job->plan.of[FSD_PLAN_APPLYING] || !fsd_flag_at(options, "finished") ||
		(revision && fsd_number_at(options, "revision") < strtoull(revision, NULL, 10)));
}

/* ---- one machine -------------------------------------------------------------------------------- */

static void show_errors(const struct other *o)
{
	FSD_EACH_PART(line,
		      o->remote.ssh.errors ? o->remote.ssh.errors : "not tried after that failure",
		      "\n")
		fprintf(stderr, "  %s: %s\n", o->name, line);
}

static bool answers(const struct other *o, const char *key, const char *value)
{
	return fsd_says_at(o->remote.result, key, value);
}

static void show_steps(const struct other *o)
{
	FSD_EACH_STRING(step, fsd_remote_setup_texts(&o->remote, "steps"))
		fsd_setup_detail("  %s: %s", o->name, step);
}

static void take_warnings(const struct other *o)
{
	FSD_EACH_STRING(text, fsd_remote_setup_texts(&o->remote, "warnings"))
		fsd_warnings_add(o->name, text);
}

/* Adds the machine to the result of --json, or replaces its entry. */
static void note_outcome(const struct other *o, const char *outcome)
{
	json_t *machines = json_object_get(fsd_result(), "machines");

	for (size_t i = 0; i < json_array_size(machines); i++)
		if (fsd_says_at(json_array_get(machines, i), "name", o->name))
			json_array_remove(machines, i);
	json_array_append_new(machines, json_pack("{s:s, s:s?, s:s}", "name", o->name, "address",
						  o->address, "outcome", outcome));
}

static void reach(struct other *o)
{
	if (is_named(o))
		fsd_ssh_open(&o->remote.ssh);
	else
		fsd_ssh_open_member(&o->remote.ssh, o->address);
	o->state = o->remote.ssh.is_open ? REACHED : UNREACHED;
}

static bool join(const struct fsd_job *job, struct other *o, const char *invitation,
		 bool is_dry_run)
{
	const char *data = job->plan.of[FSD_PLAN_THEIR_DATA], *arguments = "--join -";

	if (is_dry_run)
		append(&arguments, " ", "--dry-run");
	if (o->list == FSD_PLAN_TIEBREAKER)
		append(&arguments, " ", "--role=tiebreaker");
	if (o->advertise)
		append(&arguments, " --advertise ", fsd_setup_word(o->advertise));
	if (data && is_named(o))
		append(&arguments, " --data ", fsd_setup_word(data));
	return fsd_remote_setup_run(&o->remote, arguments, invitation);
}

/* The invitation for a dry run on another machine: as it will be, but without the secret. */
static const char *draft(const struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);
	struct fsd_invitation invitation = {job->plan,
					    status ? fsd_job_members(status) : fsd_job_address(job),
					    ""};

	if (job->plan.of[FSD_PLAN_APPLYING])
		invitation.plan.of[FSD_PLAN_REVISION] = NEWEST_REVISION;
	return fsd_invitation_text(&invitation, job->stage == FSD_STAGE_PLANNED
							? RLOG_FORMAT_LEVEL
							: fsd_number_at(status, "format.needed"));
}

/* Takes the address from the machine's dry run. Returns what is wrong with it, or NULL. */
static const char *identify(struct other *o)
{
	const char *told = fsd_text_at(o->remote.result, "address");
	const char *address = told[0] && fsd_plan_is_text(told) ? fsd_setup_text("%s", told) : NULL;
	const struct other *same = address ? find(address) : NULL;

	o->was_retired = answers(o, "state", "left");
	o->is_new = o->was_retired || answers(o, "state", "plain");
	if (!address)
		return "its setup has printed no address: install the same release there";
	if (!is_named(o) && (same != o || o->is_new))
		return fsd_setup_text(
			"this is not the member %s: name that machine with --machine or --tiebreaker",
			o->address);
	if (same && same != o)
		return fsd_setup_text("this is the same machine as %s: name each only once",
				      same->name);
	o->address = address;
	return NULL;
}

/* If this machine is behind NAT, so may a new one be. Then repeats that one's dry run with its public address. */
static bool passes_nat(const struct fsd_job *job, struct other *o)
{
	const char *address = fsd_setup_text("%s", fsd_text_at(o->remote.result, "address"));

	if (!job->plan.of[FSD_PLAN_ADVERTISE] || !answers(o, "state", "plain") ||
	    !fsd_plan_is_text(address) || !fsd_network_is_hidden(address))
		return true;
	o->advertise = fsd_network_public(address, o->name);
	if (o->advertise)
		return join(job, o, draft(job), true);
	o->remote.ssh.errors = fsd_setup_text(
		"%s cannot be reached from here: open that port in the firewalls; behind NAT, name the machine by its public address, or join it by hand with --advertise",
		address);
	return false;
}

static void check(struct fsd_job *job, struct other *o)
{
	if (o->state == UNTRIED)
		reach(o);
	if (o->state != REACHED)
		return;
	if (o->remote.ssh.is_this_machine && o->list == FSD_PLAN_MACHINE) {
		o->address = fsd_job_address(job);
		o->state = DONE;
		return;
	}
	if (join(job, o, draft(job), true) && passes_nat(job, o))
		o->remote.ssh.errors = identify(o);
	o->state = o->remote.ssh.errors ? REFUSING : CHECKED;
	take_warnings(o);
}

/* Asks the member at `address` through ssh whether it is the machine `lost` with a new address. If so, updates that entry. */
static bool has_moved_to(struct fsd_job *job, struct other *lost, const char *address)
{
	const struct other kept = *lost;

	lost->name = lost->remote.ssh.destination = renamed(kept.name, kept.address, address);
	lost->address = address;
	reach(lost);
	if (lost->state == REACHED) {
		join(job, lost, draft(job), true);
		if (answers(lost, "state", "member") && answers(lost, "address", address))
			return true;
	}
	fsd_remote_setup_close(&lost->remote);
	*lost = kept;
	return false;
}

/* Updates the entries of machines whose address has changed by `setup --listen`. The status looks the same after one machine has
 * left and another has joined by hand, so only the machine itself can tell. */
static void find_renumbered(struct fsd_job *job, const json_t *status)
{
	FSD_EACH(member, json_object_get(status, "members")) {
		const char *address = fsd_setup_text("%s", fsd_text_at(member, "address"));
		const struct other unknown = {.address = address, .list = FSD_PLAN_MACHINES};

		if (!fsd_plan_is_text(address) || !needs_invitation(job, status, &unknown) ||
		    fsd_is_same_node(member, status))
			continue;
		for (struct other *o = others; o && !find(address); o = o->next)
			if (!is_named(o) && o->state == UNTRIED && !member_at(status, o->address))
				has_moved_to(job, o, address);
	}
}

/* Tries a new health command on the leader's running application, as a typed option: an invitation's dry run runs nothing. */
static void try_health_on_leader(const struct fsd_job *job, const json_t *status)
{
	struct other *o = find(fsd_text_at(status, "leader.address"));
	const char *arguments =
		fsd_setup_text("%s --dry-run --machine ''", fsd_setup_word(job->mountpoint));
	const char *timeout = job->plan.of[FSD_PLAN_HEALTH_TIMEOUT];
	struct fsd_remote_setup trial; /* a copy, so that the result of the check stays */

	if (!o || o->state != CHECKED || !job->plan.of[FSD_PLAN_HEALTH] ||
	    (!fsd_job_sets(job, FSD_PLAN_HEALTH) && !fsd_job_sets(job, FSD_PLAN_HEALTH_TIMEOUT)))
		return;
	append(&arguments, " --health=", fsd_setup_word(job->plan.of[FSD_PLAN_HEALTH]));
	if (timeout)
		append(&arguments, " --health-timeout=", fsd_setup_word(timeout));
	trial = o->remote;
	trial.result = NULL;
	if (!fsd_remote_setup_run(&trial, arguments, "") &&
	    fsd_says_at(trial.result, "reason", FSD_REASON_HEALTH)) {
		o->remote.ssh.errors = trial.ssh.errors;
		o->state = REFUSING;
	}
	json_decref(trial.result);
}

static void warn_of_default_disk(struct fsd_job *job, const struct other *o)
{
	const char *data = job->plan.of[FSD_PLAN_DATA];

	if (data && !job->plan.of[FSD_PLAN_THEIR_DATA] && o->state == CHECKED && o->is_new)
		fsd_job_warn(
			job,
			fsd_setup_text(
				"%s gets the default data directory, but this machine has %s. For the same one, undo the setup there, and repeat this command with --data.",
				o->name, data));
}

/* ---- the steps ---------------------------------------------------------------------------------- */

/* Checks that no machine is in `state`. Otherwise prints the errors of each, and a line with `problem`, and returns false. */
static bool none_is(unsigned state, const char *problem)
{
	const char *names = NULL;

	for (const struct other *o = others; o; o = o->next)
		if (o->state == state) {
			show_errors(o);
			append(&names, ", ", o->name);
		}
	return !names ||
	       fsd_setup_fail(
		       "%s %s, so nothing was changed on any machine: remove the cause above, and repeat this command",
		       problem, names);
}

/* Requests the URL from the machine of the node at `address`. Returns NULL if it answers, and otherwise the cause. */
static const char *why_no_site(const struct fsd_url *url, const char *address)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE], shown[FSD_SHOWN_SIZE];
	json_auto_t *cause = NULL;

	if (!address || fsd_addr_split(address, host, port))
		return "its address is unknown";
	cause = fsd_site_request(url, host);
	return cause ? fsd_setup_text("%s", fsd_shown(json_string_value(cause), shown)) : NULL;
}

/* Refuses if a server with a database answers the URL, and this machine does not. A package that starts its application makes a
 * database on every machine, so sizes do not show which one has the site. */
static bool begins_with_the_site(struct fsd_job *job)
{
	const char *text = job->plan.of[FSD_PLAN_URL], *cause = NULL;
	struct fsd_url url;

	if (!text || !fsd_url_parse(text, &url))
		return true;
	for (const struct other *o = others; o; o = o->next) {
		if (o->list != FSD_PLAN_MACHINE ||
		    !fsd_number_at(o->remote.result, "database_bytes"))
			continue;
		if (!cause && !(cause = why_no_site(&url, fsd_job_address(job))))
			return true;
		if (!why_no_site(&url, o->address))
			return fsd_setup_fail(
				"%s has a database and answers %s, but this machine does not answer (%s), so nothing was changed on any machine.\n"
				"If %s has the real data, run setup there. Otherwise let the site answer here, or stop it there, and repeat this command.",
				o->name, url.shown, cause, o->name);
	}
	return true;
}

/* Asks whether to begin here although `name` has databases too. Without a terminal it only warns, because sizes prove nothing. */
static bool accepts_own_data(struct fsd_job *job, const char *name, uint64_t its_bytes,
			     uint64_t own_bytes)
{
	const char *text =
		fsd_setup_text("%s has %s (%" PRIu64 " KiB against %" PRIu64
			       " KiB here), but the cluster gets only this machine's.",
			       name, its_bytes > own_bytes ? "larger databases" : "databases too",
			       its_bytes >> 10, own_bytes >> 10);

	if (fsd_setup_can_ask() && !job->request->is_dry_run && !job->request->is_json)
		return fsd_setup_is_agreed(
			       fsd_setup_text("%s\nIs the real data on this machine? [y/N]",
					      text)) ||
		       fsd_setup_fail(
			       "nothing was changed on any machine. Run setup on the one with the real data.");
	fsd_job_warn(
		job,
		fsd_setup_text(
			"%s\nIf the real data is on another machine, undo this, and begin there.",
			text));
	return true;
}

/* A new cluster gets only this machine's files. Refuses if only another server has the site or a database, and asks unless this
 * machine has clearly the most data. */
static bool begins_with_the_data(struct fsd_job *job)
{
	const uint64_t own_bytes = fsd_number_at(fsd_result(), "database_bytes");
	uint64_t most_bytes = 0;
	const char *name = NULL;

	for (const struct other *o = others; o; o = o->next)
		if (o->list == FSD_PLAN_MACHINE &&
		    fsd_number_at(o->remote.result, "database_bytes") > most_bytes) {
			most_bytes = fsd_number_at(o->remote.result, "database_bytes");
			name = o->name;
		}
	if (!name || job->stage != FSD_STAGE_PLANNED || job->plan.of[FSD_PLAN_JOIN])
		return true;
	if (!own_bytes)
		return fsd_setup_fail(
			"%s has a database in %s, but this machine has none that setup recognizes, so nothing was changed on any machine.\n"
			"To keep that data, run setup on %s. To begin without it, move it away there, and repeat this command.",
			name, fsd_places_name(job), name);
	return begins_with_the_site(job) && (own_bytes > most_bytes + CLEARLY_MORE_BYTES ||
					     accepts_own_data(job, name, most_bytes, own_bytes));
}

bool fsd_remote_machines_reach(struct fsd_job *job)
{
	const struct fsd_plan *given = &job->request->given;

	if (job->request->invitation)
		return true;
	if (fsd_plan_says(given, FSD_PLAN_MACHINE, ""))
		job->plan.of[FSD_PLAN_MACHINES] = NULL;
	if (names_machines(given))
		job->plan.of[FSD_PLAN_THEIR_DATA] = given->of[FSD_PLAN_THEIR_DATA];
	add_named(names_machines(given) ? given : &job->plan);
	for (struct other *o = others; o; o = o->next) {
		reach(o);
		if (o->remote.ssh.host && !o->remote.ssh.is_this_machine)
			fsd_network_face(o->remote.ssh.host);
	}
	return job->stage != FSD_STAGE_PLANNED || none_is(UNREACHED, "cannot run setup on");
}

bool fsd_remote_machines_check(struct fsd_job *job)
{
	char actual[FSD_ADDRESS_SIZE], errmsg[FSD_ERRMSG_SIZE];
	json_auto_t *status = NULL;
	AUTO_CLOSE int stand_in = -1;
	const bool has_named = others;

	if (job->request->invitation)
		return true;
	status = fsd_job_status(job);
	if (has_named && !status) /* so that they can try their way through the firewalls */
		stand_in = fsd_addr_listen("listen", job->plan.of[FSD_PLAN_LISTEN], false, actual,
					   errmsg);
	(void)stand_in; /* if it has failed, their checks say so */
	for (struct other *o = others; o; o = o->next) {
		check(job, o);
		warn_of_default_disk(job, o);
	}
	add_remembered(job);
	find_renumbered(job, status);
	/* The members also need to hear of a new machine. */
	for (struct other *o = others; o; o = o->next)
		if (needs_invitation(job, status, o) ||
		    (has_named && member_at(status, o->address)))
			check(job, o);
	try_health_on_leader(job, status);
	write_lists(job);
	/* In the middle of the move, the application is down until this machine has finished. */
	return job->stage == FSD_STAGE_MOVING || job->plan.of[FSD_PLAN_PAUSED] ||
	       (begins_with_the_data(job) && none_is(REFUSING, "the checks have failed on"));
}

/* Removes the machine from the members. One whose join has failed half way cannot do that itself. */
static void remove_leftover(const struct fsd_job *job, const struct other *o)
{
	json_auto_t *status = fsd_job_status(job);

	if (member_at(status, o->address) && json_is_object(json_object_get(status, "leader")))
		fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("dqlitefs", "member", "remove",
								job->mountpoint, o->address));
}

static void report_invited(const struct other *o)
{
	const bool has_changed = fsd_flag_at(o->remote.result, "changed");
	const char *line = o->is_new	 ? fsd_setup_text("has joined as %s.", o->address)
			   : has_changed ? "is up to date now."
					 : "needed no change.";
	const char *unused = NULL;

	FSD_EACH_STRING(path, fsd_remote_setup_texts(&o->remote, "unused_files"))
		append(&unused, " and ", path);
	if (unused)
		line = fsd_setup_text("%s Its own files are in %s, and not in the cluster.", line,
				      unused);
	fsd_setup_say("%s %s", o->name, line);
}

static void invite(struct fsd_job *job, struct other *o)
{
	const char *invitation = fsd_setup_file_read(fsd_job_file(job, "invitation"));
	const bool is_dry_run = job->request->is_dry_run; /* the check was one */
	bool has_changed;

	job->step =
		fsd_setup_text(o->is_new ? "pass the invitation to %s" : "update the setup on %s",
			       o->name);
	fsd_setup_detail("- %s", job->step);
	o->is_invited = !is_dry_run;
	o->state =
		is_dry_run || join(job, o, invitation ? invitation : "", false) ? DONE : REFUSING;
	has_changed = fsd_flag_at(o->remote.result, "changed");
	job->has_changed |= has_changed;
	show_steps(o);
	take_warnings(o);
	if (fsd_flag_at(o->remote.result, "rolled_back") && o->is_new)
		remove_leftover(job, o);
	if (o->state != DONE)
		return;
	note_outcome(o, o->is_new ? "joined" : has_changed ? "changed" : "unchanged");
	if (!is_dry_run)
		report_invited(o);
}

static bool has_reached_all(const json_t *status)
{
	size_t count = 0;

	for (const struct other *o = others; o; o = o->next)
		count += o->state == DONE && member_at(status, o->address);
	return count == json_array_size(json_object_get(status, "members"));
}

bool fsd_remote_machines_invite(struct fsd_job *job)
{
	json_auto_t *status = others ? fsd_job_status(job) : NULL;
	const char *missed = NULL, *last_step;
	bool has_harmed = false; /* options that stop one member must not stop the majority */

	if (!others)
		return true;
	job->is_done_here = true;
	for (struct other *o = others; o; o = o->next) {
		if (fsd_interrupt_is_pending())
			return false;
		if (job->is_outdated && !is_named(o))
			continue;
		if (needs_invitation(job, status, o))
			check(job, o);
		if (o->state == CHECKED && !has_harmed) {
			invite(job, o);
			has_harmed = o->state != DONE &&
				     (job->is_all_or_nothing || member_at(status, o->address));
		}
		if (o->state == REFUSING || needs_invitation(job, status, o)) {
			show_errors(o);
			note_outcome(o, "failed");
			append(&missed, ", ", o->name);
		}
	}
	write_lists(job);
	last_step = job->step;
	if (!job->request->is_dry_run && (!fsd_job_save(job) || !fsd_steps_write_invitation(job)))
		return false;
	job->step = last_step;
	if (missed && !job->request->is_dry_run && has_harmed && !job->was_down)
		return fsd_setup_fail(
			"setup has not succeeded on %s: remove the cause above, and repeat this command",
			missed);
	if (missed)
		return fsd_setup_fail(
			"this machine %s set up, but not %s. Remove the cause above, and repeat this command.\n"
			"Without ssh, run 'dqlitefs setup --join -' there, and paste this machine's %s.",
			job->request->is_dry_run ? "would be" : "is", missed,
			fsd_job_file(job, "invitation"));
	job->has_told_all = has_reached_all(status);
	return !job->has_told_all || fsd_await_failover(job);
}

bool fsd_remote_machines_have_failed(void)
{
	for (const struct other *o = others; o; o = o->next)
		if (o->is_invited && o->state != DONE && !o->is_new)
			return true;
	return false;
}

/* ---- the ways back ------------------------------------------------------------------------------ */

/* Runs the remote setup, and waits while another runs there: an interrupt ends only this side of ssh. */
static bool run_when_free(struct other *o, const char *arguments, const char *input)
{
	for (unsigned tries = 0; !fsd_remote_setup_run(&o->remote, arguments, input); tries++) {
		if (!answers(o, "reason", FSD_REASON_BUSY) || tries == BUSY_S)
			return false;
		if (!tries)
			fsd_setup_say("Waiting until the setup on %s has ended.", o->name);
		sleep(1);
	}
	show_steps(o);
	take_warnings(o);
	return true;
}

static bool run_undo(const struct fsd_job *job, struct other *o, const char *options)
{
	return run_when_free(o,
			     fsd_setup_text("%s --undo%s", fsd_setup_word(job->mountpoint),
					    options),
			     "") ||
	       answers(o, "reason", FSD_REASON_NOT_SET_UP);
}

/* Undoes the setup on `o`. The second undo releases an application that the first has left held. */
static bool roll_back(const struct fsd_job *job, struct other *o)
{
	const bool is_back = run_undo(job, o, " --restart") && !answers(o, "state", "member") &&
			     (o->was_retired || run_undo(job, o, " --force"));
	json_auto_t *status = fsd_job_status(job);

	if (is_back || !fsd_flag_at(member_at(status, o->address), "connected"))
		remove_leftover(job, o);
	note_outcome(o, is_back ? "undone" : "failed");
	if (is_back) {
		fsd_setup_say("The setup on %s is undone.", o->name);
		return true;
	}
	show_errors(o);
	return fsd_setup_fail("the setup on %s is not undone: run '%s --undo' there", o->name,
			      fsd_job_command(job, "setup"));
}

bool fsd_remote_machines_roll_back(struct fsd_job *job)
{
	bool are_back = true;

	/* The last one goes first: it is the one that has failed, and each machine can leave only while all others answer. */
	for (;;) {
		struct other *last = NULL;

		for (struct other *o = others; o; o = o->next)
			last = o->is_invited ? o : last;
		if (!last)
			return are_back;
		last->is_invited = false;
		are_back &= roll_back(job, last);
	}
}

bool fsd_remote_machines_revert(struct fsd_job *job)
{
	const char *invitation = fsd_setup_file_read(fsd_job_file(job, "invitation"));
	bool are_back = true;

	for (struct other *o = others; o; o = o->next) {
		if (!o->is_invited || (o->is_new && o->state != DONE))
			continue;
		if (run_when_free(o, "--join -", invitation ? invitation : "")) {
			note_outcome(o, "undone");
			continue;
		}
		show_errors(o);
		note_outcome(o, "failed");
		are_back = fsd_setup_fail(
			"%s may still have the new options: remove the cause above, and run '%s'",
			o->name, fsd_job_command(job, "setup"));
	}
	return are_back;
}

const char *fsd_remote_machines_names(const struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);
	const char *words = job->plan.of[FSD_PLAN_MACHINES], *names = NULL;

	FSD_EACH(member, json_object_get(status, "members")) {
		const char *name = fsd_ssh_remembered(words, fsd_text_at(member, "address"));

		if (!fsd_is_same_node(member, status) && fsd_plan_is_text(name) &&
		    fsd_ssh_is_destination(name))
			append(&names, ",", name);
	}
	return names;
}

static bool undo(const struct fsd_job *job, struct other *o)
{
	const char *arguments = fsd_setup_text("%s --undo%s", fsd_setup_word(job->mountpoint),
					       job->request->is_dry_run ? " --dry-run" : "");
	bool is_undone;

	fsd_setup_detail("- undo the setup on %s", o->name);
	is_undone = fsd_remote_setup_run(&o->remote, arguments, "");
	show_steps(o);
	take_warnings(o);
	FSD_EACH_STRING(text, fsd_remote_setup_texts(&o->remote, "messages"))
		FSD_EACH_PART(line, text, "\n")
			fsd_setup_say("  %s: %s", o->name, line);
	if (is_undone && answers(o, "state", "member") && !job->request->is_dry_run) {
		note_outcome(o, "failed");
		return fsd_setup_fail("%s is still a member: repeat this command", o->name);
	}
	is_undone |= answers(o, "reason", FSD_REASON_NOT_SET_UP);
	note_outcome(o, is_undone ? "undone" : "failed");
	if (is_undone)
		return true;
	show_errors(o);
	return fsd_setup_fail(
		"the undo has failed on %s: remove the cause above, and repeat this command",
		o->name);
}

/* Refuses if this machine could not start the application, because the last of the others could then not hand it over. */
static bool can_keep_application(const struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);
	json_t *proof = fsd_member_facts(status, status, "application");
	char text[FSD_SHOWN_SIZE];

	return !fsd_text_at(proof, "missing")[0] ||
	       fsd_setup_fail(
		       "this machine could not start the application, so nothing was changed: %s",
		       fsd_client_text(proof, "missing", text));
}

bool fsd_remote_machines_undo(struct fsd_job *job, bool (*is_unhindered)(const struct fsd_job *job))
{
	const char *trial = fsd_setup_text("%s --undo --dry-run", fsd_setup_word(job->mountpoint));
	bool is_free;

	add_named(&job->request->given);
	if (job->stage != FSD_STAGE_MOVED || fsd_places_is_adding(job))
		return true;
	if (others && !can_keep_application(job))
		return false;
	for (struct other *o = others; o; o = o->next) {
		reach(o);
		if (o->state == REACHED && !join(job, o, draft(job), true) &&
		    answers(o, "reason", FSD_REASON_OTHER_CLUSTER))
			return fsd_setup_fail(
				"%s belongs to another cluster, so nothing was changed: check its name",
				o->name);
		if (o->state == REACHED && !o->remote.ssh.is_this_machine &&
		    fsd_setup_is_mount_only(job) && !fsd_remote_setup_run(&o->remote, trial, "") &&
		    answers(o, "reason", FSD_REASON_IN_USE))
			o->state = REFUSING;
	}
	is_free = !others || is_unhindered(job);
	if (!none_is(UNREACHED, "cannot run setup on") ||
	    !none_is(REFUSING, "the mount is in use on") || !is_free)
		return false;
	for (struct other *o = others; o; o = o->next)
		if (!o->remote.ssh.is_this_machine && !undo(job, o))
			return false;
	if (others && job->request->is_dry_run)
		fsd_job_warn(
			job,
			"the dry run shows each machine as the first to leave. If none remains, this one gets the plain directory instead.");
	return true;
}

bool fsd_remote_machines_lend(const char *address, struct fsd_ssh *out)
{
	const struct other *o = find(address);

	if (o)
		*out = o->remote.ssh;
	return o && out->is_open;
}

void fsd_remote_machines_close(void)
{
	while (others) {
		AUTO_FREE struct other *o = others;

		others = o->next;
		fsd_remote_setup_close(&o->remote);
	}
}
