/* Programs on every node that change no content, but work on the databases and side files that applications write.
 *
 * One sets times, modes, owners and extended attributes, as `touch` or `chown -R` does. Another reads the raw files, as a backup
 * or a checksum does, at the moments and places of the writes. It also takes locks that SQLite does not use, and maps the -shm.
 */
#include <stdio.h>
#include <sys/file.h>
#include <sys/mman.h>
#include "clients/databases.h"

/* The programs mostly choose the file of the previous one, so that they meet. */
static void choose_path(char path[PATH_BYTES])
{
	static const char *const suffixes[] = {"", "", "", "-wal", "-wal", "-journal", "-shm"};
	static const char *database, *suffix;

	if (!database || sim_one_in(20)) {
		database = database_any_path();
		suffix = ONE_OF(suffixes);
	}
	snprintf(path, PATH_BYTES, "%s%s", database, suffix);
}

static void change_attribute(const char *path)
{
	static const unsigned kinds[] = {WREP_ATTR_TIMES, WREP_ATTR_MODE,
					 WREP_ATTR_UID | WREP_ATTR_GID};
	const unsigned value = (unsigned)sim_below(1000);
	const struct wrep_attr attr = {.valid = ONE_OF(kinds),
				       .mode = 0600 | (value & 066),
				       .uid = value,
				       .gid = value,
				       .atime.tv_sec = value,
				       .mtime.tv_sec = value};
	const struct wrep_xattr_wish wish = {"user.seen", &value, sizeof(value), 0};
	const int rv = sim_one_in(4) ? sys_setxattr(path, &wish) : sys_setattr(path, &attr);

	if (!rv)
		sim_count("attributes that a bystander has changed");
}

static void toucher_main(void *arg)
{
	char path[PATH_BYTES];

	choose_path(path);
	for (uint64_t n = sim_between(1, 20); n && !workloads_are_ending(); n--) {
		change_attribute(path);
		process_sleep(sim_below(3 * SIM_MS));
	}
}

static void lock_and_map(int fd)
{
	struct flock lock = {.l_type = F_RDLCK, .l_len = 1};
	struct stat st;
	void *mapping;

	if (sim_one_in(4))
		sys_flock(fd, LOCK_SH | LOCK_NB);
	if (sim_one_in(4))
		sys_lock(fd, sim_one_in(2) ? F_SETLK : F_GETLK, &lock);
	if (sys_fstat(fd, &st) || !st.st_size)
		return;
	mapping = sys_map(fd, 1, 0);
	if (mapping != MAP_FAILED)
		munmap(mapping, 1);
}

static void scanner_main(void *arg)
{
	const uint64_t until = sim_now() + sim_below(500 * SIM_MS);
	char path[PATH_BYTES], bytes[8192];
	int fd;

	choose_path(path);
	fd = sys_open(path, O_RDONLY, 0);
	if (fd < 0)
		return;
	lock_and_map(fd);
	while (sim_now() < until && !workloads_are_ending()) {
		const uint64_t off = sys_await_write(fd, 50 * SIM_MS);

		for (uint64_t n = sim_between(1, 10); n; n--) {
			sys_pread(fd, bytes, sim_between(1, sizeof(bytes)), off);
			process_sleep(sim_below(SIM_MS));
		}
	}
	sys_close(fd);
}

static void housekeeping_begin(void)
{
	if (!workloads_include(&databases_workload))
		return;
	role_start_on_each_node(&(struct program){.name = "toucher", .run = toucher_main},
				400 * SIM_MS);
	role_start_on_each_node(&(struct program){.name = "scanner", .run = scanner_main},
				100 * SIM_MS);
}

const struct workload housekeeping_workload = {"housekeeping", 100, false, housekeeping_begin,
					       NULL};
