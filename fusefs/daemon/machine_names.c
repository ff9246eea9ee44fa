/* See machine_names.h. */
#include "daemon/machine_names.h"

#include <arpa/inet.h>
#include <limits.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>
#include "base/addr.h"
#include "base/parse.h"
#include "base/task.h"
#include "base/values.h"
#include "conditions/inquiry.h"
#include "daemon/facts.h"
#include "guarded.h"
#include "scope.h"

#define TOPIC "machine"
#define LOOK_MS 5000
#define NAME_BYTES_MAX 253 /* as in the DNS */

static struct fsd_task task;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static json_t *given GUARDED_BY(lock);			 /* setup's names, by address */

static int report_host(void *unused)
{
	char host[HOST_NAME_MAX + 1] = "";
	json_auto_t *topic = NULL;

	gethostname(host, HOST_NAME_MAX);
	topic = json_pack("{s:o}", "host", fsd_bytes_json(host));
	fsd_facts_put(TOPIC, topic, FSD_DAY_MS);
	return LOOK_MS;
}

void fsd_machine_names_start(void)
{
	fsd_task_start(&task, FSD_ON_WORKER, report_host, NULL, report_host(NULL));
}

void fsd_machine_names_stop(void)
{
	fsd_task_stop(&task);
}

static bool fits(const char *name)
{
	return name[0] && strlen(name) <= NAME_BYTES_MAX;
}

/* The host of an ssh destination, or NULL if that is an IP address or the host of the node's own `address`. */
static const char *name_in(const char *destination, const char *address)
{
	const char *at = strrchr(destination, '@'), *name = at ? at + 1 : destination;
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];
	struct in_addr number;

	if (fsd_addr_split(address, host, port) || !strcmp(name, host) || strchr(name, ':') ||
	    inet_pton(AF_INET, name, &number) == 1)
		return NULL;
	return fits(name) ? name : NULL;
}

void fsd_machine_names_take(const char *machines)
{
	char *words = machines ? strdup(machines) : NULL;
	json_t *names = json_object();
	char *rest = words;

	for (char *destination; (destination = strsep(&rest, " "));) {
		const char *address = strsep(&destination, "=");
		const char *name = destination ? name_in(destination, address) : NULL;

		if (name)
			json_object_set_new(names, address, fsd_bytes_json(name));
	}
	free(words);
	LOCK_SCOPE(lock);
	json_decref(given);
	given = names;
}

static json_t *given_name(const struct rlog_member *member)
{
	LOCK_SCOPE(lock);

	return json_deep_copy(json_object_get(given, member->address));
}

/* The host name that the member reports, or has reported last, as a new reference; or NULL. */
static json_t *host_of(const struct rlog_member *member, const json_t *facts)
{
	json_auto_t *id = fsd_hex_json(8, member->id);
	const char *node = json_string_value(id);
	const json_t *live = json_object_get(facts, node);
	json_auto_t *last = live ? NULL : fsd_facts_last_heard(TOPIC);
	const json_t *topic = live ? json_object_get(live, TOPIC) : json_object_get(last, node);

	return fits(fsd_text_at(topic, "host")) ? json_incref(fsd_at(topic, "host")) : NULL;
}

static bool has_own_host(const json_t *all, const json_t *names)
{
	const json_t *host = fsd_at(names, "host");

	FSD_EACH(other, all)
		if (other != names && (json_equal(host, fsd_at(other, "host")) ||
				       json_equal(host, fsd_at(other, "machine"))))
			return false;
	return true;
}

json_t *fsd_machine_names_json(const struct rlog_status *status, const json_t *facts)
{
	json_t *all = json_array();

	for (unsigned i = 0; i < status->member_count; i++)
		json_array_append_new(all, json_pack("{s:o?, s:o?}", "machine",
						     given_name(&status->members[i]), "host",
						     host_of(&status->members[i], facts)));
	for (unsigned i = 0; i < status->member_count; i++) {
		json_t *names = json_array_get(all, i);

		if (json_is_null(fsd_at(names, "machine")) && has_own_host(all, names) &&
		    !fsd_addr_is_loopback(status->members[i].address))
			json_object_set(names, "machine", fsd_at(names, "host"));
	}
	return all;
}
