/* Programs that change nothing, but get in the way of those that do.
 *
 * A browser lists directories, and opens and reads whatever it finds. An operator asks for the status, and makes the applier of
 * its node fall behind.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/workloads.h"

/* Replaces the path of a directory by that of a name in it. */
static bool descend(char path[PATH_BYTES], struct stat *st)
{
	struct listing *listing = sim_alloc(sizeof(*listing));
	const bool found = !sys_list(path, listing) && listing->count;
	const size_t len = strlen(path);

	if (found)
		snprintf(path + len, PATH_BYTES - len, "%s%.40s", len ? "/" : "",
			 listing->names[sim_below(listing->count)]);
	free(listing);
	return found && !sys_stat(path, st);
}

static void browse(void)
{
	char path[PATH_BYTES] = "", text[WREP_XATTR_ROOM];
	struct stat st = {.st_mode = S_IFDIR};
	int fd;

	while (S_ISDIR(st.st_mode))
		if (!descend(path, &st))
			return;
	sys_listxattr(path, text);
	fd = S_ISREG(st.st_mode) ? sys_open(path, O_RDONLY, 0) : -1;
	if (fd < 0)
		return;
	for (uint64_t n = sim_between(1, 3); n; n--) {
		sys_pread(fd, text, sizeof(text), sim_below((uint64_t)st.st_size + 1));
		process_sleep(sim_below(sim_one_in(4) ? 500 * SIM_MS : 5 * SIM_MS));
		sys_fstat(fd, &st);
	}
	sys_close(fd);
}

static void browser_main(void *arg)
{
	for (uint64_t n = sim_between(1, 10); n && !workloads_are_ending(); n--)
		browse();
}

static void browser_begin(void)
{
	for (uint64_t n = sim_between(1, 2); n; n--)
		role_start(&(struct program){.name = "browser", .run = browser_main}, 100 * SIM_MS,
			   25);
}

const struct workload browser_workload = {"browser", 40, false, browser_begin, NULL};

static void operator_main(void *arg)
{
	sys_status();
	sys_stall_applier((unsigned)sim_between(10, 300));
}

static void operator_begin(void)
{
	role_start(&(struct program){.name = "operator", .run = operator_main}, 800 * SIM_MS, 0);
}

const struct workload operator_workload = {"operator", 35, false, operator_begin, NULL};
