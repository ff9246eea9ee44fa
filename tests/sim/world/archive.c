/* Uses walrepl's feed as commands/cli/cmd_archive.c does, and raftlog's composer as commands/backup/point_in_time.c does. */
#include "world/archive.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include "feed.h"
#include "world/nemesis.h"
#include "world/node.h"
#include "world/witness.h"

#define WAIT_MS 100

struct bytes {
	uint8_t *at;
	size_t len;
};

struct stored_file {
	struct stored_file *next;
	char *path;
	struct stat st;
	struct bytes content;
};

static struct {
	bool is_wanted, has_base;
	uint64_t cluster_id;
	struct wrep_feed_base base;
	struct stored_file *files; /* in the order of the feed */
	struct bytes entries;
	uint64_t next;
} archive;

static void append(struct bytes *to, const void *more, size_t len)
{
	if (!len)
		return;
	to->at = sim_realloc(to->at, to->len + len);
	memcpy(to->at + to->len, more, len);
	to->len += len;
}

/* ---- archiving ---- */

static void drop_base(void)
{
	while (archive.files) {
		struct stored_file *file = archive.files;

		archive.files = file->next;
		free(file->content.at);
		free(file->path);
		free(file);
	}
	archive.entries.len = 0;
	archive.has_base = false;
}

static int take_base(struct wrep_feed *feed)
{
	struct stored_file **tail = &archive.files;
	struct wrep_feed_item item;
	int rv;

	drop_base();
	rv = wrep_feed_begin(feed, archive.cluster_id, &archive.base);
	while (!rv && (rv = wrep_feed_next(feed, &item)) == 1) {
		struct stored_file *file = *tail = sim_alloc(sizeof *file);

		*file = (struct stored_file){.path = sim_strdup(item.path), .st = item.st};
		tail = &file->next;
		rv = 0;
		while (!rv && S_ISREG(item.st.st_mode) &&
		       file->content.len < (size_t)item.st.st_size) {
			const void *bytes;
			size_t len;

			rv = wrep_feed_read(feed, &bytes, &len);
			if (!rv)
				append(&file->content, bytes, len);
		}
	}
	if (!rv && archive.base.omitted_count) /* the check compares all files */
		rv = -EAGAIN;
	archive.has_base = !rv;
	archive.next = archive.base.index + 1;
	if (!rv)
		sim_count("archive: bases");
	sim_trace("takes a base from %" PRIu64 " until %" PRIu64 ": %s", archive.base.index,
		  archive.base.until, strerror(-rv));
	return rv;
}

static int take_entries(struct wrep_feed *feed)
{
	struct wrep_feed_log log;
	struct rlog_kept entry;
	size_t at = 0;
	int rv = wrep_feed_log(feed, archive.next, WAIT_MS, &log);

	if (rv == -ENOENT)
		archive.has_base = false;
	if (rv)
		return rv;
	while ((rv = wrep_feed_entry(log.entries, log.bytes, &at, &entry)) == 1)
		sim_witness_read(&entry);
	if (rv)
		sim_finding("the archive is fed bytes that are no entries");
	append(&archive.entries, log.entries, log.bytes);
	archive.next = log.next;
	return 0;
}

static bool is_complete(void)
{
	return archive.has_base && archive.next > sim_witness_last() &&
	       archive.next > archive.base.until;
}

static void follow(struct sim_node *node, void *unused)
{
	struct wrep_feed *feed;
	int fds[2], rv = 0;

	archive.cluster_id = sim_daemons[node->index].cluster_id;
	socketpair(AF_UNIX, SOCK_STREAM, 0, fds);
	wrep_serve(node->wrep, fds[0]);
	feed = wrep_feed_new(fds[1]);
	if (!archive.has_base || (sim_in_trouble() && sim_one_in(2)))
		rv = take_base(feed);
	while (!rv && !sim_daemons[node->index].must_stop && !sim_one_in(30) &&
	       (sim_in_trouble() || !is_complete()))
		rv = take_entries(feed);
	wrep_feed_free(feed);
}

static void follow_any(void)
{
	sim_sleep(sim_below(500 * SIM_MS));
	sim_node_visit(&sim_nodes[sim_below(sim_node_count)], follow, NULL);
}

void sim_archiver_main(void *unused)
{
	archive.is_wanted = sim_nemesis_chooses("archives", 25);
	while (archive.is_wanted && sim_in_trouble())
		follow_any();
}

void sim_archiver_finish(void)
{
	while (archive.is_wanted && sim_witness_last() && !is_complete())
		follow_any();
}

/* ---- restoring ---- */

static void write_file(const struct stored_file *file)
{
	char path[2 * WREP_PATH_MAX];
	int fd;

	snprintf(path, sizeof path, "%s/%s", SIM_DATA_DIR, file->path);
	if (S_ISDIR(file->st.st_mode))
		mkdir(path, 0700);
	fd = open(path, S_ISDIR(file->st.st_mode) ? O_RDONLY : O_WRONLY | O_CREAT, 0600);
	if (fd < 0 || fchmod(fd, file->st.st_mode & 07777) ||
	    fchown(fd, file->st.st_uid, file->st.st_gid) ||
	    (file->content.len && write(fd, file->content.at, file->content.len) < 0) || close(fd))
		sim_finding("cannot restore %s from the archive: %s", file->path, strerror(errno));
}

static void compose_log(struct rlog_compose_options *options, const struct bytes *manifest)
{
	char errmsg[RLOG_ERRMSG_SIZE] = "";
	struct rlog_composing *log;
	struct rlog_kept entry;
	size_t at = 0;
	int rv;

	options->payload = rlog_buf_new(manifest->len);
	memcpy(options->payload->data, manifest->at, manifest->len);
	rv = rlog_compose(&log, SIM_RAFT_DIR, options, errmsg);
	while (!rv && wrep_feed_entry(archive.entries.at, archive.entries.len, &at, &entry) == 1)
		rv = rlog_compose_add(log, &entry);
	if (!rv)
		rv = rlog_compose_end(log);
	if (rv)
		sim_finding("cannot compose a log from the archive: %s %s", strerror(-rv), errmsg);
	rlog_buf_unref(options->payload);
}

uint64_t sim_archive_restore(uint64_t id, const char *address)
{
	struct rlog_compose_options options = {.id = id,
					       .cluster_id = archive.cluster_id,
					       .address = address,
					       .index = archive.base.index,
					       .term = archive.base.term};

	if (!archive.is_wanted || !is_complete())
		return 0;
	mkdir(SIM_DATA_DIR, 0700);
	mkdir(SIM_STATE_DIR, 0700);
	for (const struct stored_file *file = archive.files; file; file = file->next) {
		if (strcmp(file->path, WREP_FEED_MANIFEST))
			write_file(file);
		else
			compose_log(&options, &file->content);
	}
	return archive.cluster_id;
}
