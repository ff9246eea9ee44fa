/* All nodes end equal, as applications see them: the same names, with the same attributes and contents.
 *
 * A node is described by one line for each name, apart from side files and local files. A database is described by its version
 * and checksum, because its file may differ from node to node by what lies in the -wal.
 */
#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>
#include "clients/workloads.h"

#define LINE_BYTES 256
#define LINES_MAX 512

struct description {
	unsigned count;
	char lines[LINES_MAX][LINE_BYTES];
};

static struct description reference, found;

static bool matches_any(const char *name, const char *const *globs, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (!fnmatch(globs[i], name, 0))
			return true;
	return false;
}

static bool is_side_file(const char *name)
{
	static const char *const globs[] = {"*-wal", "*-shm",	 "*-journal",
					    "*-mj*", ".*-wal.*", ".*-journal.*"};

	return matches_any(name, globs, COUNT_OF(globs));
}

bool is_local_name(const char *name)
{
	static const char *const globs[] = {"etilqs_*", ".~dqlitefs-*"};

	return matches_any(name, globs, COUNT_OF(globs));
}

static int describe_file(const char *path, const struct stat *st, char *out, size_t size)
{
	struct wrep_committed committed;
	struct bytes content;
	int rv = sys_committed(path, &committed);

	if (rv == -ENODATA)
		snprintf(out, size, "%lld bytes on this node alone", (long long)st->st_size);
	if (rv)
		return rv == -ENODATA ? 0 : rv;
	if (committed.lag)
		return -EAGAIN;
	rv = read_file(path, &content);
	if (rv)
		return rv;
	if (bytes_are_database(content) || !content.len)
		snprintf(out, size, "version %llu, checksum %llx",
			 (unsigned long long)committed.version,
			 (unsigned long long)committed.checksum);
	else
		snprintf(out, size, "%zu bytes, hash %llx, time %lld", content.len,
			 (unsigned long long)XXH3_64bits(content.data, content.len),
			 (long long)st->st_mtime);
	free(content.data);
	return 0;
}

static const char *describe_directory(const char *path, struct description *out);

static const char *describe_name(const char *path, const char *name, struct description *out)
{
	char detail[WREP_LINK_MAX + 1] = "";
	struct stat st;
	int rv;

	if (is_local_name(name) && !sys_committed(path, &(struct wrep_committed){0}))
		return missing("%s is replicated, but has a local name", path);
	if (is_local_name(name) || is_side_file(name))
		return NULL;
	rv = sys_stat(path, &st);
	if (!rv && S_ISLNK(st.st_mode))
		rv = sys_readlink(path, detail);
	else if (!rv && S_ISREG(st.st_mode))
		rv = describe_file(path, &st, detail, sizeof(detail));
	if (rv)
		return missing("%s cannot be read: %s", path, strerror(-rv));
	/* With --files=local, only databases and directories are replicated. */
	if (strstr(detail, "alone") && !workloads_replicate_files())
		return NULL;
	/* The limit that mount.c describes also applies where a disk error fails the open. */
	if (strstr(detail, "alone") && !st.st_size && process_node()->failed_since &&
	    !sim_setting("leftovers", 0)) {
		sim_count("empty new files that a disk error left behind");
		return NULL;
	}
	if (out->count == LINES_MAX)
		sim_finding("the workloads have left too many names");
	snprintf(out->lines[out->count++], LINE_BYTES, "%.96s (mode %o) %.100s", path, st.st_mode,
		 detail);
	return S_ISDIR(st.st_mode) ? describe_directory(path, out) : NULL;
}

static const char *describe_directory(const char *path, struct description *out)
{
	struct listing *listing = sim_alloc(sizeof(*listing));
	const int rv = sys_list(path, listing);
	const char *lack = rv ? missing("/%s cannot be listed: %s", path, strerror(-rv)) : NULL;

	for (unsigned i = 0; !lack && i < listing->count; i++) {
		char inside[2 * PATH_BYTES];

		snprintf(inside, sizeof(inside), "%.90s%s%s", path, *path ? "/" : "",
			 listing->names[i]);
		lack = describe_name(inside, listing->names[i], out);
	}
	free(listing);
	return lack;
}

static const char *describe(void *description)
{
	struct description *out = description;

	out->count = 0;
	return describe_directory("", out);
}

static void describe_leader(void *lack)
{
	*(const char **)lack = describe(&reference);
}

/* The leader is described again each time, since a commit with an unknown outcome may still arrive. */
static const char *equals_leader(void *arg)
{
	const char *lack = "no node leads";

	if (sim_leader())
		process_run(sim_leader(),
			    &(struct program){"check", describe_leader, &lack, .spared = true});
	if (!lack)
		lack = describe(&found);
	for (unsigned i = 0; !lack && (i < found.count || i < reference.count); i++) {
		const char *here = i < found.count ? found.lines[i] : "no more names";
		const char *there = i < reference.count ? reference.lines[i] : "no more names";

		if (strcmp(here, there))
			lack = missing("it has %s, where the leader has %s", here, there);
	}
	return lack;
}

void compare_nodes(void)
{
	eventually_on_each_node(equals_leader, NULL);
}
