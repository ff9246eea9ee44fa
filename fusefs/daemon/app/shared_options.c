/* See shared_options.h. */
#include "daemon/app/shared_options.h"

#include <limits.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <string.h>
#include <sys/param.h>
#include "base/json.h"
#include "base/parse.h"
#include "base/setup_keys.h"
#include "base/task.h"
#include "base/values.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "daemon/machine_names.h"
#include "daemon/settings.h"
#include "scope.h"

#define NAME "options" /* of the topic and of the setting */
#define LOOK_MS 5000

/* The names of the keys in a digest, with NULL in place of the others. */
#define IF_COMMON(key, name, parser, ...) \
	FSD_KEY_TRAITS(__VA_ARGS__) & FSD_KEY_COMMON ? (name) : NULL,
static const char *const shared[] = {FSD_SETUP_KEYS(IF_COMMON)};

static struct fsd_task task;
/* Keeps an older reading of the record from replacing a newer one. Taken before the lock of the facts. */
static pthread_mutex_t reporting = PTHREAD_MUTEX_INITIALIZER;

/* ---- this machine's ----------------------------------------------------------------------------- */

json_t *fsd_shared_options_digest(const json_t *plan)
{
	json_auto_t *set = json_pack("{s:O?}", "id", json_object_get(plan, "id"));
	unsigned char sum[EVP_MAX_MD_SIZE];
	AUTO_FREE char *text = NULL;
	uint64_t start = 0;

	for (size_t i = 0; i < sizeof(shared) / sizeof(shared[0]); i++)
		if (shared[i] && json_object_get(plan, shared[i]))
			json_object_set(set, shared[i], json_object_get(plan, shared[i]));
	json_object_set(set, "service", json_object_get(plan, "service"));
	json_object_set(set, "container", json_object_get(plan, "container"));
	text = json_dumps(set, JSON_COMPACT | JSON_SORT_KEYS);
	if (!text || !EVP_Digest(text, strlen(text), sum, NULL, EVP_sha256(), NULL))
		return NULL;
	for (size_t i = 0; i < sizeof(start); i++)
		start = start << CHAR_BIT | sum[i];
	return fsd_hex_json(16, start);
}

static json_t *read_record(const char *config)
{
	const char *slash = config ? strrchr(config, '/') : NULL;
	const char *dot = slash ? strrchr(slash, '.') : NULL;
	char path[PATH_MAX];

	if (!dot || snprintf(path, sizeof(path), "%.*s/setup%.*s.json", (int)(slash - config),
			     config, (int)(dot - slash), slash) >= (int)sizeof(path))
		return NULL;
	return json_load_file(path, 0, NULL);
}

/* The addresses in the record's "machines" (setup/remote_machines.h), without the logins; NULL if it has none. */
static json_t *reached_members(const json_t *record)
{
	const char *word = fsd_string_at(record, "machines");
	json_t *addresses = word ? json_array() : NULL;

	for (; word; word = strchr(word, ' ')) {
		word += *word == ' ';
		json_array_append_new(addresses, json_stringn(word, strcspn(word, "= ")));
	}
	return addresses;
}

static json_int_t number_in(const json_t *record, const char *key)
{
	const char *text = json_string_value(json_object_get(record, key));

	return text ? strtoll(text, NULL, 10) : 0;
}

/* The topic's "drill"; JSON's null if this machine has no timer. */
static json_t *schedule_in(const json_t *record)
{
	if (!number_in(record, "drill-within"))
		return json_null();
	return json_pack("{s:O?, s:I, s:I}", "schedule", json_object_get(record, "drill"), "since",
			 number_in(record, "drill-since"), "within_s",
			 number_in(record, "drill-within"));
}

/* Returns the reported topic, or NULL on a machine without a record. */
static json_t *report(const struct fsd *fs)
{
	LOCK_SCOPE(reporting);
	json_auto_t *record = read_record(fs->daemon->config);
	json_t *topic = NULL;

	if (record)
		topic = json_pack("{s:o, s:I, s:b, s:b}", "digest",
				  fsd_shared_options_digest(record), "revision",
				  number_in(record, "changed"), "finished",
				  !json_object_get(record, "applying"), "notifies",
				  json_object_get(record, "notify") != NULL);
	json_object_set_new(topic, "drill", schedule_in(record));
	json_object_set_new(topic, "url", json_boolean(json_object_get(record, "url")));
	json_object_set_new(topic, "claim", json_boolean(json_object_get(record, "claim")));
	json_object_set_new(topic, "reaches", reached_members(record));
	fsd_machine_names_take(fsd_string_at(record, "machines"));
	fsd_facts_put(NAME, topic, FSD_DAY_MS);
	return topic;
}

static int look(void *fs)
{
	json_decref(report(fs));
	return LOOK_MS;
}

void fsd_shared_options_start(struct fsd *fs)
{
	if (fs->daemon->config)
		fsd_task_start(&task, FSD_ON_WORKER, look, fs, look(fs));
}

void fsd_shared_options_stop(void)
{
	fsd_task_stop(&task);
}

/* ---- the cluster's ------------------------------------------------------------------------------ */

static json_int_t revision_of(const json_t *options)
{
	return json_integer_value(json_object_get(options, "revision"));
}

static json_t *topic_of(const json_t *facts, uint64_t node)
{
	json_auto_t *id = fsd_hex_json(8, node);

	return json_object_get(json_object_get(facts, json_string_value(id)), NAME);
}

static json_t *describe(const json_t *topic, json_int_t revision, uint64_t node, bool is_recorded)
{
	return json_pack("{s:O, s:I, s:o, s:b}", "digest", json_object_get(topic, "digest"),
			 "revision", revision, "node", fsd_hex_json(8, node), "recorded",
			 (int)is_recorded);
}

static json_t *read_setting(const struct fsd *fs)
{
	char value[FSD_SETTING_SIZE];

	return fsd_setting_get(fs, NAME, value) ? json_loads(value, 0, NULL) : NULL;
}

/* Has `node` the options in the setting? A member that does not report is taken to have those that it has recorded. */
static bool has_recorded(const json_t *setting, const json_t *facts, uint64_t node)
{
	json_auto_t *id = fsd_hex_json(8, node);
	const json_t *topic = topic_of(facts, node);

	return topic ? json_equal(json_object_get(topic, "digest"),
				  json_object_get(setting, "digest"))
		     : json_equal(id, json_object_get(setting, "node"));
}

static json_t *find_current(const struct fsd *fs, const struct rlog_status *status,
			    const json_t *facts)
{
	json_auto_t *setting = read_setting(fs);
	const json_t *latest = NULL;
	uint64_t latest_node = 0;

	for (unsigned i = 0; i < status->member_count; i++) {
		const uint64_t node = status->members[i].id;
		const json_t *topic = topic_of(facts, node);

		if (has_recorded(setting, facts, node))
			return TAKE_POINTER(setting);
		if (fsd_flag_at(topic, "finished") &&
		    (!latest || revision_of(topic) > revision_of(latest))) {
			latest = topic;
			latest_node = node;
		}
	}
	return latest ? describe(latest, revision_of(latest), latest_node, false) : NULL;
}

void fsd_shared_options_add_current(const struct fsd *fs, const struct rlog_status *status,
				    json_t *facts)
{
	json_t *own = topic_of(facts, fs->daemon->identity.node);

	if (own)
		json_object_set_new(own, "current", find_current(fs, status, facts));
}

static int make_current(struct fsd *fs, const json_t *own, json_int_t revision)
{
	json_auto_t *setting = describe(own, revision, fs->daemon->identity.node, true);
	AUTO_FREE char *value = json_dumps(setting, JSON_COMPACT);

	return value ? fsd_setting_set(fs, NAME, value) : -ENOENT;
}

json_t *fsd_shared_options_answer(struct fsd *fs, const json_t *request)
{
	json_auto_t *own = report(fs);
	const int rv = json_object_get(request, "revision")
			       ? make_current(fs, own, revision_of(request))
			       : 0;
	json_auto_t *setting = read_setting(fs);
	json_auto_t *facts = NULL;
	json_int_t highest = revision_of(setting);
	struct rlog_status status;

	if (rv)
		return json_pack("{s:s}", "error", fsd_setting_strerror(rv));
	rlog_status(wrep_log(fs->wrep), &status);
	facts = fsd_facts_json(&status);
	for (unsigned i = 0; i < status.member_count; i++)
		highest = MAX(highest, revision_of(topic_of(facts, status.members[i].id)));
	return json_pack("{s:b, s:b, s:I, s:o?}", "has_setting", setting != NULL, "can_record",
			 own != NULL, "highest_revision", highest, "current",
			 find_current(fs, &status, facts));
}
