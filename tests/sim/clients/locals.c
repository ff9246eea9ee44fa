/* Files that stay on their node: SQLite's temporary files, links and named pipes.
 *
 * They lie in a replicated directory, which is renamed and removed around them. A program checks that it reads back what it has
 * written. compare.c checks that none of them is replicated.
 */
#include <stdio.h>
#include <stdlib.h>
#include "clients/workloads.h"

static const char *const directories[] = {"run", "var"};

static void random_path(char path[PATH_BYTES])
{
	static const char *const names[] = {"etilqs_a", "etilqs_b", "etilqs_c"};

	if (sim_one_in(3))
		snprintf(path, PATH_BYTES, "%s", ONE_OF(names));
	else
		snprintf(path, PATH_BYTES, "%s/%s", directories[sim_below(2)], ONE_OF(names));
}

static void write_and_read(const char *path)
{
	struct bytes content = bytes_pattern(sim_random(), sim_below(6000));
	struct bytes found = bytes_copy(content.data, content.len);
	struct stat st;
	int fd = -1;

	if (sys_stat(path, &st) || S_ISREG(st.st_mode))
		fd = sys_open(path, O_RDWR | O_CREAT | O_TRUNC, 0600);
	if (fd >= 0) {
		sys_lock(fd, F_SETLK, &(struct flock){.l_type = F_WRLCK});
		if (!write_all(fd, content, 0) && !sys_fsync(fd)) {
			const ssize_t n = sys_pread(fd, found.data, found.len, 0);

			/* A read that fails halfway ends short. */
			if (n >= 0 && !process_node()->failed_since &&
			    ((size_t)n != found.len || !bytes_are_equal(found, content)))
				sim_finding("the local file %s differs from what was written",
					    path);
			sim_count("local files written");
		}
		sys_ftruncate(fd, sim_below(100));
		process_sleep(sim_below(50 * SIM_MS));
		sys_close(fd);
	}
	free(content.data);
	free(found.data);
}

static void change_something(void)
{
	const unsigned dir = (unsigned)sim_below(2);
	char path[PATH_BYTES], other[PATH_BYTES];

	random_path(path);
	random_path(other);
	switch (sim_below(12)) {
	case 0:
		sys_mkdir(directories[dir], 0755);
		break;
	case 1:
		sys_rmdir(directories[dir]);
		break;
	case 2:
		sys_rename(directories[dir], directories[!dir], 0);
		break;
	case 3:
		sys_rename(path, other, sim_one_in(3) ? RENAME_NOREPLACE : 0);
		break;
	case 4:
		sim_one_in(2) ? sys_mkfifo(path) : sys_symlink("host:4711", path);
		break;
	case 5:
		sys_readlink(path, (char[WREP_LINK_MAX + 1]){0});
		sys_setattr(path, &(struct wrep_attr){.valid = WREP_ATTR_UID | WREP_ATTR_GID});
		break;
	case 6:
	case 7:
	case 8:
		sys_unlink(path);
		break;
	default:
		write_and_read(path);
	}
}

static void local_main(void *arg)
{
	for (uint64_t n = sim_between(1, 15); n && !workloads_are_ending(); n--)
		change_something();
}

static void locals_begin(void)
{
	role_start(&(struct program){.name = "local", .run = local_main}, 200 * SIM_MS, 50);
}

const struct workload locals_workload = {"locals", 20, false, locals_begin, NULL};
