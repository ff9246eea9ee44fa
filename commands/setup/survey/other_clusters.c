/* See other_clusters.h. */
#include "setup/survey/other_clusters.h"

#include <arpa/inet.h>
#include <glob.h>
#include <string.h>
#include "base/addr.h"
#include "base/instance.h"
#include "base/paths.h"
#include "setup/units/application.h"

static struct fsd_plan *others;
static size_t other_count;

void fsd_other_clusters_read(const struct fsd_job *job)
{
	glob_t records = {0};

	glob(FSD_SETUP_ETC "/setup/*.json", 0, NULL, &records);
	others = calloc(records.gl_pathc + 1, sizeof(*others));
	if (!others)
		abort();
	for (size_t i = 0; i < records.gl_pathc; i++) {
		json_auto_t *object = json_load_file(records.gl_pathv[i], 0, NULL);

		if (strcmp(records.gl_pathv[i], fsd_job_file(job, "json")) != 0 &&
		    fsd_plan_of_json(object, FSD_KEY_ANY, &others[other_count]) &&
		    !fsd_plan_says(&others[other_count], FSD_PLAN_STAGE, "planned"))
			other_count++;
	}
	globfree(&records);
}

/* Has this machine left the cluster of the record `other`? Then it only holds that application. */
static bool has_left(const struct fsd_plan *other)
{
	return fsd_plan_says(other, FSD_PLAN_STAGE, "retired");
}

static bool ports_collide(const char *a, const char *b)
{
	char host[FSD_ADDRESS_SIZE], port_a[FSD_ADDRESS_SIZE], port_b[FSD_ADDRESS_SIZE];

	return b && !fsd_addr_split(a, host, port_a) && !fsd_addr_split(b, host, port_b) &&
	       !strcmp(port_a, port_b) && strcmp(port_a, "0") != 0 &&
	       (!fsd_addr_is_dialable(a) || !fsd_addr_is_dialable(b) || fsd_addr_same(a, b));
}

const char *fsd_other_clusters_port_owner(const char *address)
{
	for (size_t i = 0; i < other_count; i++)
		if (!has_left(&others[i]) &&
		    (ports_collide(address, others[i].of[FSD_PLAN_LISTEN]) ||
		     ports_collide(address, others[i].of[FSD_PLAN_HTTP])))
			return others[i].of[FSD_PLAN_DIRECTORY];
	return NULL;
}

static bool check_port(const struct fsd_job *job, enum fsd_plan_key key)
{
	const char *owner =
		fsd_job_sets(job, key) ? fsd_other_clusters_port_owner(job->plan.of[key]) : NULL;

	return !owner ||
	       fsd_setup_fail("the port of %s belongs to the cluster of %s: give --%s another port",
			      job->plan.of[key], owner, fsd_plan_name(key));
}

/* Refuses an application that the cluster `other` has too. Two supervisors would start and stop it against each other. */
static bool check_application(const struct fsd_job *job, const struct fsd_plan *other)
{
	const enum fsd_plan_key key = fsd_setup_application_key(&job->plan);

	if (key == FSD_PLAN_KEYS || !fsd_job_sets(job, key) || other->of[FSD_PLAN_ROLE])
		return true;
	FSD_EACH_STRING(name, fsd_plan_list(&job->plan, key)) {
		if (!fsd_plan_has(other, key, name))
			continue;
		if (has_left(other))
			return fsd_setup_fail(
				"an undone setup still keeps %s from starting on this machine. To end that, run on it: dqlitefs setup %s --undo --force",
				name, FSD_DIRECTORY_WORD(other->of[FSD_PLAN_DIRECTORY]));
		return fsd_setup_fail(
			"%s is already set up with %s, and can follow only one cluster: add a directory to that setup with --directory, or undo it first",
			name, other->of[FSD_PLAN_DIRECTORY]);
	}
	return true;
}

/* Does one directory contain the other? Both are resolved here, because an invitation has another machine's paths. */
static bool directories_overlap(const char *a, const char *b)
{
	char real_a[PATH_MAX], real_b[PATH_MAX];

	a = fsd_path_resolve(a, real_a) ? a : real_a;
	b = fsd_path_resolve(b, real_b) ? b : real_b;
	return fsd_path_within(a, b) || fsd_path_within(b, a);
}

static const char *where_to_change(const struct fsd_job *job)
{
	return job->request->invitation ? " on the inviting machine" : "";
}

static bool check_archive(const struct fsd_job *job, const struct fsd_plan *other)
{
	const char *own = job->plan.of[FSD_PLAN_ARCHIVE], *taken = other->of[FSD_PLAN_ARCHIVE];

	if (fsd_job_sets(job, FSD_PLAN_ARCHIVE) && taken && !other->of[FSD_PLAN_ROLE] &&
	    directories_overlap(own, taken))
		return fsd_setup_fail(
			"the cluster of %s archives to %s, and an archive needs a directory of its own: give --archive one beside it%s",
			other->of[FSD_PLAN_DIRECTORY], taken, where_to_change(job));
	FSD_EACH_KEY(key, FSD_KEY_OF_ARCHIVE)
		if (fsd_plan_is(key, FSD_KEY_COMMAND) && fsd_job_sets(job, key) &&
		    fsd_plan_says(other, key, job->plan.of[key]))
			return fsd_setup_fail(
				"the cluster of %s has the same --%s, so the two archives would mix: name another place in that command%s",
				other->of[FSD_PLAN_DIRECTORY], fsd_plan_name(key),
				where_to_change(job));
	return true;
}

/* The IP address without a prefix length and a device, and in one spelling. */
static const char *bare_ip(const char *address)
{
	const char *ip = fsd_setup_text("%.*s", (int)strcspn(address, "/%@"), address);
	char usual[INET6_ADDRSTRLEN];
	struct in6_addr bytes;

	if (inet_pton(AF_INET6, ip, &bytes) == 1 &&
	    inet_ntop(AF_INET6, &bytes, usual, sizeof(usual)))
		return fsd_setup_text("%s", usual);
	return ip;
}

static bool floats(const struct fsd_plan *plan, const char *address)
{
	FSD_EACH_STRING(its, fsd_plan_list(plan, FSD_PLAN_ADDRESS))
		if (!strcmp(bare_ip(its), bare_ip(address)))
			return true;
	return false;
}

static bool check_addresses(const struct fsd_job *job, const struct fsd_plan *other)
{
	FSD_EACH_STRING(address, fsd_plan_list(&job->plan, FSD_PLAN_ADDRESS))
		if (floats(other, address) && !floats(&job->record, address))
			return fsd_setup_fail(
				"%s is the floating address of %s, which may run on another machine: give --address another one%s",
				bare_ip(address), other->of[FSD_PLAN_DIRECTORY],
				where_to_change(job));
	return true;
}

static bool check_hosts(const struct fsd_job *job, const struct fsd_plan *plan)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];

	FSD_EACH_KEY(key, FSD_KEY_ENDPOINT)
		if (fsd_job_sets(job, key) && !fsd_addr_split(job->plan.of[key], host, port) &&
		    floats(plan, host))
			return fsd_setup_fail(
				"%s is the floating address of %s, and leaves this machine in a failover: give --%s the machine's own address",
				host, plan->of[FSD_PLAN_DIRECTORY], fsd_plan_name(key));
	return true;
}

bool fsd_other_clusters_check(struct fsd_job *job)
{
	const bool is_server = !fsd_job_is_tiebreaker(job);

	for (const struct fsd_plan *other = others; other < others + other_count; other++) {
		if (is_server && !check_application(job, other))
			return false;
		if (has_left(other))
			continue;
		if (!check_hosts(job, other) ||
		    (is_server && !(check_archive(job, other) && check_addresses(job, other))))
			return false;
	}
	return check_hosts(job, &job->record) && check_port(job, FSD_PLAN_LISTEN) &&
	       check_port(job, FSD_PLAN_HTTP);
}
