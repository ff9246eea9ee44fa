/* Files that appear with their content, as those of `import` do. No node may ever show one that is not whole.
 *
 * Some get a second commit. A directory is renamed meanwhile, which writes manifests that name new files without their content.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/freshness.h"
#include "clients/history.h"
#include "clients/workloads.h"

#define FILES_MAX 48
#define ADDED_BYTES 100

static struct stored {
	struct change creation;
	bool may_exist, may_be_longer, is_longer;
} files[FILES_MAX];
static unsigned file_count;

static void path_of(unsigned serial, char path[PATH_BYTES])
{
	(void)snprintf(path, PATH_BYTES, "stored%u", serial);
}

static size_t size_of(unsigned serial)
{
	static const size_t sizes[] = {5000, 0, 4096, 9, 30000};

	return sizes[serial % COUNT_OF(sizes)];
}

/* With the bytes of the second commit. */
static struct bytes content_of(unsigned serial)
{
	return bytes_pattern(serial, size_of(serial) + ADDED_BYTES);
}

static void lengthen(unsigned serial, const char *path, struct bytes content)
{
	const size_t size = size_of(serial);
	const int fd = sys_open(path, O_WRONLY, 0);
	int rv;

	if (fd < 0)
		return;
	files[serial].may_be_longer = true;
	rv = write_all(fd, (struct bytes){content.data + size, ADDED_BYTES}, size);
	files[serial].is_longer = !sys_close(fd) && !rv;
}

static void move_directory(void)
{
	if (sys_rename("shelf", "moved shelf", 0) == -ENOENT &&
	    sys_rename("moved shelf", "shelf", 0) == -ENOENT)
		(void)sys_mkdir("shelf", 0755);
}

static void storer_main(void *arg)
{
	const unsigned serial = file_count;
	struct bytes content;
	char path[PATH_BYTES];
	int rv;

	if (serial == FILES_MAX)
		return;
	file_count++;
	path_of(serial, path);
	content = content_of(serial);
	files[serial].may_exist = true;
	change_begin(&files[serial].creation);
	rv = sys_store(path, content.data, size_of(serial));
	files[serial].may_exist = outcome_of_errno(rv) != OUTCOME_REFUSED && rv != -EOPNOTSUPP;
	if (!rv) {
		change_acknowledge(&files[serial].creation);
		sim_count("whole files stored");
	}
	if (!rv && sim_one_in(2))
		move_directory();
	if (!rv && sim_one_in(3))
		lengthen(serial, path, content);
	free(content.data);
}

/* Returns the file's size, or -errno. */
static ssize_t look(unsigned serial)
{
	const size_t size = size_of(serial);
	struct bytes found, wanted;
	char path[PATH_BYTES];
	int rv;

	path_of(serial, path);
	rv = read_file(path, &found);
	if (rv)
		return rv;
	wanted = content_of(serial);
	if (!files[serial].may_exist)
		sim_finding("%s was refused, and is on node %u", path, process_node()->index);
	if (found.len < size || found.len > (files[serial].may_be_longer ? wanted.len : size) ||
	    memcmp(found.data, wanted.data, size) != 0)
		sim_finding("%s has %zu bytes on node %u, which are not the %zu that were stored",
			    path, found.len, process_node()->index, size);
	sim_count("reads of a stored file checked");
	free(found.data);
	free(wanted.data);
	return (ssize_t)found.len;
}

static void reader_main(void *arg)
{
	for (uint64_t n = sim_between(2, 10); n && file_count && !workloads_are_ending(); n--) {
		const unsigned serial =
			sim_one_in(2) ? file_count - 1 : (unsigned)sim_below(file_count);
		const uint64_t read_at = history_now();

		if (look(serial) == -ENOENT && change_is_due(&files[serial].creation, read_at))
			change_missed("stored%u is missing on node %u", serial,
				      process_node()->index);
		process_sleep(sim_below(5 * SIM_MS));
	}
}

static const char *is_current(void *arg)
{
	for (unsigned i = 0; i < file_count; i++) {
		const size_t least = size_of(i) + (files[i].is_longer ? ADDED_BYTES : 0);
		char path[PATH_BYTES];
		struct stat st;

		if (look(i) < (ssize_t)least && files[i].creation.acknowledged_at)
			return missing("stored%u is lost, or its second commit is", i);
		path_of(i, path);
		if (!sys_stat(path, &st) && (st.st_mode != (S_IFREG | 0640) ||
					     (!files[i].may_be_longer && st.st_mtime != 1000)))
			return missing("%s has lost its mode or its time", path);
	}
	return NULL;
}

static void stores_finish(void)
{
	eventually_on_each_node(is_current, NULL);
}

static void stores_begin(void)
{
	for (unsigned i = 0; i < 2; i++) {
		role_start(&(struct program){.name = "storer", .run = storer_main}, 600 * SIM_MS,
			   85);
		role_start(&(struct program){.name = "store reader", .run = reader_main},
			   200 * SIM_MS, 0);
	}
}

const struct workload stores_workload = {"stores", 20, true, stores_begin, stores_finish};
