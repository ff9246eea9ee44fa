/* See schemas.h. */
#include "supervise/run/schemas.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <xxhash.h>
#include "backup/tree/walk.h"
#include "base/escape.h"
#include "base/paths.h"
#include "copies.h"
#include "scope.h"
#include "supervise/run/replaced.h"

#define PATIENCE_MS 10000

/* The hash of one element of the status's "databases", as a new string; NULL if that is empty. Follows no link of the application. */
static json_t *hash_of(const char *mountpoint, const json_t *database)
{
	char directory[2 * PATH_MAX], path[FSD_NAME_PATH_SIZE], *slash;
	AUTO_CLOSE int fd = -1;
	uint64_t hash;

	snprintf(directory, sizeof(directory), "%s/%s", mountpoint, fsd_text_at(database, "name"));
	fsd_unescape(directory + strlen(mountpoint));
	slash = strrchr(directory, '/');
	*slash = '\0';
	fd = fsd_path_open(directory, O_RDONLY | O_DIRECTORY);
	if (fd < 0 || wrep_hash_schema(fsd_name_path(fd, slash + 1, path), &hash))
		return json_incref(fsd_at(database, "checksum"));
	return hash ? fsd_hex_json(16, hash) : NULL;
}

bool fsd_schemas_hash(struct fsd_query *q, uint32_t *out)
{
	json_auto_t *status = fsd_query_ask(q, json_pack("{s:s}", "command", "status"));
	json_auto_t *seen = json_object();

	*out = 0;
	FSD_EACH(database, fsd_at(status, "databases")) {
		const bool has_schema = !fsd_says_at(database, "mode", "file") &&
					!fsd_says_at(database, "mode", "empty");
		json_auto_t *hash = has_schema ? hash_of(q->mount.mountpoint, database) : NULL;
		const char *text = json_string_value(hash);

		if (text && !json_object_get(seen, text)) {
			json_object_set(seen, text, hash);
			*out += (uint32_t)XXH64(text, strlen(text), 0);
		}
	}
	return json_is_array(fsd_at(status, "databases"));
}

/* Notes that the node has run the application, if it still leads with this list. After a failure, the next proof tries again. */
static void note_run(struct fsd_query *q, const char *list, const char *node)
{
	json_auto_t *role = fsd_query_ask(q, json_pack("{s:s}", "command", "role"));
	char replaced[FSD_REPLACED_SIZE];

	snprintf(replaced, sizeof(replaced), "%s", fsd_outdated_replaced(list));
	fsd_replaced_note_run(replaced, node);
	if (fsd_flag_at(role, "leads") && fsd_says_at(role, "outdated", list))
		json_decref(fsd_query_ask(q, json_pack("{s:s, s:s}", "command", "maintenance",
						       "replaced", replaced)));
}

bool fsd_schemas_find_ban(const char *mountpoint, const char *list, bool runs, char *out,
			  size_t size)
{
	struct fsd_software here = fsd_software_read(NULL);
	const char *replaced = fsd_outdated_replaced(list), *node, *ban = NULL;
	json_auto_t *status = NULL;
	struct fsd_query q;
	uint32_t schemas;

	fsd_query_prepare(&q, mountpoint, PATIENCE_MS);
	if (fsd_query_finds_node(&q))
		status = fsd_query_ask(&q, fsd_client_brief_status());
	node = fsd_string_at(status, "node");
	if (node)
		ban = fsd_replaced_find_ban(replaced, here.packages, node, NULL);
	if (ban && runs) {
		note_run(&q, list, node);
		ban = NULL;
	} else if (ban) {
		snprintf(out, size, "%s", ban); /* the proof's time limit may end the hashing */
		if (fsd_schemas_hash(&q, &schemas))
			ban = fsd_replaced_find_ban(replaced, here.packages, node, &schemas);
	}
	snprintf(out, size, "%s", ban ? ban : "");
	if (!here.packages)
		node = NULL;
	fsd_software_close(&here);
	fsd_query_close(&q);
	return node;
}
