/* See bulk.h. An answer is read whole before its first entry is used, so that a slow output keeps no daemon waiting. */
#include "backup/bulk.h"

#include <string.h>
#include "backup/batch.h"
#include "client/client.h"
#include "daemon/load.h"
#include "scope.h"
#include "whole.h"

static int ask(const struct fsd_bulk *b, const char *paths, size_t size)
{
	json_t *request = fsd_batch_request(b->mount, "load", size);

	json_object_set_new(request, "brief", json_boolean(b->is_brief));
	return fsd_client_upload(b->mount->source, request, paths, size);
}

/* Handles one request, for `size` bytes of paths. */
static int read_some(const struct fsd_bulk *b, const char *paths, size_t size)
{
	AUTO_CLOSE const int fd = fsd_batch_suits(b->mount, b->root_fd) ? ask(b, paths, size) : -1;
	AUTO_FREE char *answer = NULL;
	ssize_t left = fd < 0 ? 0 : rlog_stream_read_all(fd, FSD_LOAD_BYTES_MAX, &answer);
	const char *at = answer;
	int rv = 0;

	for (const char *path = paths; path < paths + size && !rv; path += strlen(path) + 1) {
		struct fsd_entry e = {.path = path};
		ssize_t len = sizeof(e.st);

		if (left >= len)
			memcpy(&e.st, at, sizeof(e.st));
		len += S_ISREG(e.st.st_mode) && !b->is_brief ? e.st.st_size : 0;
		left -= len;
		if (left < 0) {
			rv = b->each(b->ctx, &(struct fsd_entry){.path = path}, NULL);
		} else {
			rv = b->each(b->ctx, &e, at + sizeof(e.st));
			at += len;
		}
	}
	return rv;
}

int fsd_bulk_read(const struct fsd_bulk *b, json_t *paths)
{
	static char some[FSD_LOAD_PATHS_MAX * PATH_MAX];
	int rv = 0;

	for (void *next = json_object_iter(paths); next && !rv;) {
		char *end = some;

		for (unsigned i = 0; next && i < FSD_LOAD_PATHS_MAX; i++) {
			end = stpcpy(end, json_object_iter_key(next)) + 1;
			next = json_object_iter_next(paths, next);
		}
		rv = read_some(b, some, (size_t)(end - some));
	}
	return rv;
}
