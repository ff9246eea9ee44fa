/* See uses.h. The memory has the ports that were last "wanted" on any machine, those "seen" here by the last observation, and since
 * when the leader's instance is "portless". */
#include "supervise/run/uses.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <xxhash.h>
#include "base/open_files.h"
#include "base/values.h"
#include "client/facts.h"
#include "conditions/inquiry.h"
#include "conditions/uses.h"
#include "daemon/facts.h"
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/listeners.h"
#include "supervise/systemd/configuration.h"
#include "supervise/systemd/unit_proof.h"

#define PATIENCE_MS 2000
#define TAKEN_MAX 3
#define PORTS_BYTES 800
#define ABSENT_BYTES 380
#define DIGESTS_BYTES 1700
#define SINGLE_FILES 250 /* have digests of their own */
#define UNMATCHED_BYTES 600
#define FURTHER_FILES "further files in /etc"
#define PRIVILEGED_PORTS 1024
#define PORTLESS_MS 60000

_Static_assert(TAKEN_MAX * 120 + PORTS_BYTES + ABSENT_BYTES + DIGESTS_BYTES + UNMATCHED_BYTES +
			       160 <=
		       FSD_FACT_BYTES,
	       "all parts fit into one topic");
_Static_assert((SINGLE_FILES + 2) * FSD_USES_DIGEST_LEN < DIGESTS_BYTES, "each file has a digest");

static bool exceeds(const json_t *value, size_t bytes)
{
	return json_dumpb(value, NULL, 0, JSON_COMPACT) > bytes;
}

/* Sets the key unless `object` would then exceed `bytes`. */
static void set_if_room(json_t *object, const char *key, json_t *value, size_t bytes)
{
	json_object_set(object, key, value);
	if (exceeds(object, bytes))
		json_object_del(object, key);
}

/* ---- ports -------------------------------------------------------------------------------------- */

/* Is it a high UDP port that was not `seen` before? A resolver asks from such a port, which is gone by the next observation. */
static bool may_be_passing(const json_t *port, const json_t *seen)
{
	FSD_EACH(earlier, seen)
		if (json_equal(earlier, port))
			return false;
	return fsd_at(port, "inode") && fsd_says_at(port, "protocol", "udp") &&
	       fsd_number_at(port, "port") >= PRIVILEGED_PORTS;
}

static const char *kind_of(const json_t *port)
{
	if (fsd_flag_at(port, "shared"))
		return "shared";
	return fsd_flag_at(port, "published") ? "published" : NULL;
}

static void observe_ports(const struct fsd_observation *o, json_t *numbers, json_t *uses)
{
	json_auto_t *ports = json_array();
	json_t *brief, *wanted;

	for (size_t i = 0; !o->options->workload && i < o->options->words; i++)
		fsd_proof_note_numbers(o->options->command[i], numbers);
	if (!o->options->workload)
		fsd_listeners_of_process(o->command, numbers, ports);
	else if (fsd_listeners_of_workload(o->options->workload, numbers, ports))
		return;
	json_object_set_new(uses, "ports", brief = json_array());
	json_object_set_new(o->memory, "wanted", wanted = json_array());
	FSD_EACH(port, ports) {
		if (may_be_passing(port, fsd_at(o->memory, "seen")))
			continue;
		json_array_append_new(brief, json_pack("[O, O, O, s*]", fsd_at(port, "protocol"),
						       fsd_at(port, "address"),
						       fsd_at(port, "port"), kind_of(port)));
		if (exceeds(brief, PORTS_BYTES))
			json_array_remove(brief, json_array_size(brief) - 1);
		else
			json_array_append(wanted, port);
	}
	json_object_set(o->memory, "seen", ports);
}

/* A new string that is equal for all processes that share their ports. */
static json_t *network_json(void)
{
	char boot[FSD_BOOT_ID_SIZE];
	struct stat space;

	if (!fsd_boot_id(boot) || stat("/proc/self/ns/net", &space))
		return NULL;
	return fsd_hex_json(16, XXH64(boot, strlen(boot), space.st_ino));
}

/* Is another member in this network namespace? Then the holder of a port may be the leader's instance. */
static bool shares_network(const json_t *status, const json_t *uses)
{
	FSD_EACH(member, fsd_at(status, "members"))
		if (!fsd_is_same_node(member, status) &&
		    json_equal(fsd_uses_at(status, member, "network"), fsd_at(uses, "network")))
			return true;
	return false;
}

/* Has the leader's instance run for PORTLESS_MS without any of `ports`, a failure or a new term? Before that, it may be starting. */
static bool needs_no_port(json_t *memory, const json_t *status, const json_t *ports)
{
	const json_t *report =
		fsd_entry_about(fsd_at(status, "application"), fsd_at(status, "leader"));
	json_auto_t *instance =
		json_pack("[O?, O?]", fsd_at(status, "term"), fsd_at(report, "failures"));

	if (!ports || json_array_size(ports) || !fsd_says_at(report, "state", "running")) {
		json_object_del(memory, "portless");
		return false;
	}
	if (!json_equal(fsd_at(memory, "portless.instance"), instance))
		json_object_set_new(memory, "portless",
				    json_pack("{s:O, s:o}", "instance", instance, "since_ms",
					      fsd_number_json(rlog_clock_ms())));
	return rlog_clock_ms() - fsd_number_at(memory, "portless.since_ms") >= PORTLESS_MS;
}

/* Notes which of the leader's ports are taken on this machine. While it has none, the last known ones count, because an application
 * that keeps failing has none when the handover comes. */
static void compare_ports(const struct fsd_observation *o, const json_t *status, json_t *uses)
{
	const json_t *leader = fsd_at(status, "leader");
	json_auto_t *ports = fsd_uses_ports(status, leader), *taken = NULL;

	if (fsd_is_same_node(leader, status) || shares_network(status, uses))
		return;
	if (needs_no_port(o->memory, status, ports) || json_array_size(ports))
		json_object_set(o->memory, "wanted", ports);
	taken = fsd_listeners_taken(fsd_at(o->memory, "wanted"), TAKEN_MAX);
	if (json_array_size(taken))
		json_object_set(uses, "taken", taken);
}

/* ---- files -------------------------------------------------------------------------------------- */

static bool is_unmatched(const json_t *status, const json_t *key, const char *digests)
{
	FSD_EACH(member, fsd_at(status, "members")) {
		const json_t *its = fsd_uses_at(status, member, "configuration");

		if (!fsd_is_same_node(member, status) && json_equal(fsd_at(its, "key"), key) &&
		    !fsd_uses_has_digest(fsd_text_at(its, "digests"), digests))
			return true;
	}
	return false;
}

/* Makes the digests fit into DIGESTS_BYTES. The files after the first SINGLE_FILES become one entry, which has a hash of their first
 * digests and one of their last. That border must not depend on the digests, whose number differs between machines. A single file
 * without room for two digests keeps the last. */
static void fold_further_files(json_t *files)
{
	size_t spare = DIGESTS_BYTES / FSD_USES_DIGEST_LEN - 2 -
		       MIN(json_object_size(files), SINGLE_FILES);
	uint64_t of_first = 0, of_last = 0;
	size_t count = 0;
	const char *path;
	json_t *digests;
	void *next;

	json_object_foreach_safe(files, next, path, digests)
	{
		const char *first = json_string_value(digests);
		const char *last = first + strlen(first) - FSD_USES_DIGEST_LEN;

		if (++count > SINGLE_FILES) {
			of_first = XXH64(first, FSD_USES_DIGEST_LEN, of_first);
			of_last = XXH64(last, FSD_USES_DIGEST_LEN, of_last);
			json_object_del(files, path);
		} else if (first != last && spare) {
			spare--;
		} else if (first != last) {
			json_object_set_new(files, path, json_string(last));
		}
	}
	if (count > SINGLE_FILES)
		json_object_set_new(files, FURTHER_FILES,
				    json_sprintf("%06x%06x", (unsigned)(of_first & 0xffffff),
						 (unsigned)(of_last & 0xffffff)));
}

static void compare_files(struct fsd_workload *w, const json_t *status, json_t *numbers,
			  json_t *uses)
{
	json_auto_t *found = fsd_configuration_read(w, numbers);
	json_t *key = fsd_at(found, "key"), *files = fsd_at(found, "files"), *unmatched, *digests;
	char all[DIGESTS_BYTES + 1] = "", *end = all;
	const char *path;

	if (!found)
		return;
	fold_further_files(files);
	unmatched = json_object();
	json_object_foreach(files, path, digests)
	{
		end = stpcpy(end, json_string_value(digests));
		if (is_unmatched(status, key, json_string_value(digests)))
			set_if_room(unmatched, path, digests, UNMATCHED_BYTES);
	}
	json_object_set_new(uses, "configuration",
			    json_pack("{s:O, s:s, s:o}", "key", key, "digests", all, "unmatched",
				      unmatched));
}

static void add_absent(const struct fsd_mentions *mentions, json_t *uses)
{
	json_t *absent = json_object();

	FSD_EACH_STRING(path, mentions->absent) {
		json_auto_t *name = fsd_bytes_json(path);

		set_if_room(absent, json_string_value(name), json_true(), ABSENT_BYTES);
	}
	json_object_set_new(uses, "absent", absent);
}

/* ---- the fact ----------------------------------------------------------------------------------- */

/* Removes the topics of each `run` that has ended here. One with other units has another topic, which would hide the new one. */
static void withdraw_ended(struct fsd_query *query, const json_t *status, const json_t *uses)
{
	json_t *facts = json_object_get(fsd_at(status, "facts"), fsd_text_at(status, "node")),
	       *fact;
	const char *topic;

	json_object_foreach(facts, topic, fact)
	{
		if (json_equal(fsd_at(fact, "network"), fsd_at(uses, "network")) &&
		    kill((pid_t)fsd_number_at(fact, "run"), 0) && errno == ESRCH)
			fsd_facts_report(query, topic, NULL, FSD_USES_VALID_MS);
	}
}

static void report(const struct fsd_observation *o, struct fsd_query *query, json_t *uses)
{
	const struct fsd_run_options *run = o->options;
	uint64_t hash =
		run->workload ? XXH64(run->workload->name, strlen(run->workload->name), 0) : 0;
	char topic[32];

	for (size_t i = 0; !run->workload && i < run->words; i++)
		hash = XXH64(run->command[i], strlen(run->command[i]), hash);
	snprintf(topic, sizeof(topic), FSD_USES_TOPIC "%08x", (unsigned)hash);
	if (geteuid())
		json_decref(fsd_query_ask(query, json_pack("{s:s, s:O}", "command", "application",
							   "uses", uses)));
	else
		fsd_facts_report(query, topic, uses, FSD_USES_VALID_MS);
}

bool fsd_uses_observe(const struct fsd_observation *o)
{
	struct fsd_workload *w = o->options->workload;
	json_auto_t *uses = json_object();
	json_auto_t *numbers = json_object();
	json_auto_t *status = NULL;
	struct fsd_query query;
	bool has_reloaded = false;

	fsd_query_prepare(&query, o->mountpoint, PATIENCE_MS);
	if (!o->options->on_leader || !fsd_query_is_mounted(&query))
		return false;
	status = fsd_query_ask(&query, json_pack("{s:s, s:b, s:b}", "command", "status", "brief", 1,
						 "partial", 1));
	json_object_set_new(uses, "network", network_json());
	json_object_set_new(uses, "run", json_integer(getppid()));
	if (w && !o->runs && fsd_at(status, "members") &&
	    !fsd_is_same_node(fsd_at(status, "leader"), status)) {
		has_reloaded = fsd_unit_reload_if_changed(w);
		/* It has the room of "ports". */
		json_object_set(uses, "unfinished", fsd_unit_unfinished_package(w));
	}
	if (w && o->is_proved) {
		add_absent(w->mentions, uses);
		compare_files(w, status, numbers, uses);
	}
	if (o->runs)
		observe_ports(o, numbers, uses);
	else
		compare_ports(o, status, uses);
	if (o->runs && fsd_flag_at(status, "tour.under_way")) /* it has the room of "taken" */
		json_object_set_new(uses, "depends_on",
				    fsd_listeners_used_on_members(w, o->command, status));
	if (fsd_at(status, "members")) {
		withdraw_ended(&query, status, uses);
		report(o, &query, uses);
	}
	fsd_query_close(&query);
	return has_reloaded || fsd_at(uses, "unfinished") || fsd_at(uses, "taken") ||
	       (!o->runs && json_object_size(fsd_at(uses, "absent")));
}
