/* See docker_cache.h. The workload's answers have the object "docker":
 *
 *   engine     the stamp of the engine's process and of the installed packages
 *   proof      which proof has last asked for events
 *   until_s    up to when that has asked, since 1970
 *   objects    the output about containers, images, networks and volumes
 *   settings   the output of `docker info`, of which a proof uses only what takes a restart to change
 */
#include "supervise/containers/docker_cache.h"

#include <stdio.h>
#include <string.h>
#include <time.h>
#include "base/json.h"
#include "base/values.h"
#include "scope.h"
#include "supervise/base/packages.h"
#include "supervise/base/proof.h"
#include "supervise/base/step.h"

#define PID_FILE "/run/docker.pid"
#define EVENTS_MS 5000 /* leaves the proof time to name the call that hangs */

/* Has Docker had no event from `since_s` until `now`? It looks a second further back, because Docker dates an event before
 * it lists it. */
static bool has_no_events(struct fsd_workload *w, uint64_t since_s, const struct timespec *now)
{
	AUTO_FREE char *events = NULL;
	char since[32], until[48];

	if (!since_s || since_s > (uint64_t)now->tv_sec) /* the clock was set back */
		return false;
	snprintf(since, sizeof(since), "--since=%llu", (unsigned long long)since_s - 1);
	snprintf(until, sizeof(until), "--until=%lld.%09ld", (long long)now->tv_sec, now->tv_nsec);
	return !fsd_step_ask(w,
			     (struct fsd_call){.words = FSD_STRV("docker", "events", since, until),
					       .limit_ms = EVENTS_MS},
			     &events) &&
	       !events[0];
}

/* Returns the cache of Docker's answers, borrowed. The first call in each proof discards those that may be outdated. */
static json_t *current_cache(struct fsd_workload *w)
{
	static uint64_t proof;
	const uint64_t engine = fsd_proof_stamp(PID_FILE) + fsd_packages_stamp();
	json_t *cache = json_object_get(w->answers, "docker");
	struct timespec now;

	if (!proof)
		proof = rlog_clock_ns();
	if (!cache || fsd_number_at(cache, "engine") != engine) {
		json_object_set_new(w->answers, "docker",
				    json_pack("{s:o, s:{}}", "engine", fsd_number_json(engine),
					      "settings"));
		cache = json_object_get(w->answers, "docker");
	}
	if (fsd_number_at(cache, "proof") == proof)
		return cache;
	clock_gettime(CLOCK_REALTIME, &now);
	if (!has_no_events(w, fsd_number_at(cache, "until_s"), &now))
		json_object_set_new(cache, "objects", json_object());
	json_object_set_new(cache, "proof", fsd_number_json(proof));
	json_object_set_new(cache, "until_s", json_integer(now.tv_sec));
	return cache;
}

int fsd_docker_cache_ask(struct fsd_workload *w, const char *const *words, char **out)
{
	const bool is_kept = w->answers && !strcmp(words[0], "docker") && fsd_proof_stamp(PID_FILE);
	const char *part = strcmp(words[1], "info") ? "objects" : "settings";
	json_t *cache = is_kept ? json_object_get(current_cache(w), part) : NULL;
	json_auto_t *array = fsd_strv_json(words);
	AUTO_FREE char *key = cache ? json_dumps(array, JSON_COMPACT) : NULL;
	const char *known = key ? json_string_value(json_object_get(cache, key)) : NULL;
	char *text = known ? strdup(known) : NULL;
	const int rv = text ? 0 : fsd_step_ask(w, (struct fsd_call){.words = words}, &text);

	if (key && !known && !rv)
		json_object_set_new(cache, key, json_string(text));
	if (out)
		*out = text;
	else
		free(text);
	return rv;
}
