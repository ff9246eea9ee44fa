#include "base/origin.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include "base/json.h"
#include "base/values.h"
#include "durable.h"
#include "scope.h"

#define FILE_NAME "origin"

bool fsd_origin_supersedes(const struct fsd_origin *origin, const struct fsd_origin *known)
{
	if (!origin->fork || (known->fork && origin->parent != known->parent))
		return false;
	return origin->fork == known->fork ? origin->serial > known->serial
					   : origin->fork > known->fork;
}

json_t *fsd_origin_json(const struct fsd_origin *origin)
{
	return json_pack("{s:o, s:o, s:o, s:o}", "parent", fsd_number_json(origin->parent), "fork",
			 fsd_number_json(origin->fork), "serial", fsd_number_json(origin->serial),
			 "index", fsd_number_json(origin->index));
}

struct fsd_origin fsd_origin_of(const json_t *json)
{
	return (struct fsd_origin){
		.parent = (uint32_t)fsd_number_at(json, "parent"),
		.fork = fsd_number_at(json, "fork"),
		.serial = fsd_number_at(json, "serial"),
		.index = fsd_number_at(json, "index"),
	};
}

struct fsd_origin fsd_origin_read(int state_fd, uint64_t cluster_id)
{
	AUTO_CLOSE const int fd = openat(state_fd, FILE_NAME, O_RDONLY | O_CLOEXEC);
	json_auto_t *json = fd < 0 ? NULL : json_loadfd(fd, 0, NULL);
	const uint64_t cluster = (uint64_t)json_integer_value(json_object_get(json, "cluster"));

	return fsd_origin_of(cluster == cluster_id ? json : NULL);
}

int fsd_origin_write(int state_fd, uint64_t cluster_id, const struct fsd_origin *origin)
{
	const struct fsd_origin known = fsd_origin_read(state_fd, cluster_id);
	json_auto_t *json = fsd_origin_json(origin);
	AUTO_FREE char *text = NULL;

	if (!fsd_origin_supersedes(origin, &known))
		return 0;
	if (!json_object_set_new(json, "cluster", json_integer((json_int_t)cluster_id)))
		text = json_dumps(json, 0);
	return text ? rlog_replace_file(state_fd, FILE_NAME ".new", FILE_NAME, text, strlen(text))
		    : -ENOMEM;
}
