/* The small files that fusefs and raftlog keep in the state directory. The first byte of an input
 * selects the file, and the rest is its content. What the node accepts, it writes back and reads
 * again unchanged. */
#include <dirent.h>
#include <limits.h>
#include <stdlib.h>
#include "base/identity.h"
#include "base/origin.h"
#include "base/policy_file.h"
#include "daemon/policy_request.h"
#include "fuzz.h"
// NOLINTNEXTLINE(bugprone-suspicious-include): a process reads that file only once
#include "monitor/archives.c"
#include "mount/former.h"

enum kind { IDENTITY, POLICY, ARCHIVES, MOUNTS, ORIGIN, KINDS };

static const char *const names[KINDS] = {FSD_NODE_FILE, FSD_POLICY_FILE, FILE_NAME, "mounts",
					 "origin"};
static char policy_path[PATH_MAX];
static int directory_fd = -1;

int __wrap_fsync(int fd);
DIR *__wrap_opendir(const char *path);
DIR *__real_opendir(const char *path);

int __wrap_fsync(int fd)
{
	return 0;
}

/* A former mount makes the node look at every process of the machine. */
DIR *__wrap_opendir(const char *path)
{
	return strcmp(path, "/proc") != 0 ? __real_opendir(path) : NULL;
}

static void prepare(void)
{
	if (directory_fd >= 0)
		return;
	directory_fd = open(fuzz_directory(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	MUST(directory_fd >= 0);
	snprintf(policy_path, sizeof policy_path, "%s/%s", fuzz_directory(), FSD_POLICY_FILE);
}

static bool read_identity(void)
{
	char errmsg[FSD_ERRMSG_SIZE] = "";
	struct fsd_identity a, b;

	if (fsd_identity_read(directory_fd, &a, errmsg)) {
		MUST(errmsg[0]);
		return false;
	}
	MUST(fsd_identity_write(directory_fd, &a, errmsg) == 0);
	MUST(fsd_identity_read(directory_fd, &b, errmsg) == 0);
	MUST(a.node && a.node == b.node && a.cluster == b.cluster && a.state == b.state);
	MUST(a.claim == b.claim && a.lead_follows == b.lead_follows &&
	     a.had_secret == b.had_secret);
	MUST(!strcmp(a.address, b.address) && !strcmp(a.listen, b.listen));
	return true;
}

static bool read_policy(void)
{
	struct rlog_policy a, b;

	if (rlog_policy_read(policy_path, &a))
		return false;
	a = rlog_policy_with_hold(a, a.hold_level);
	MUST(rlog_policy_write(policy_path, a) == 0 && rlog_policy_read(policy_path, &b) == 0);
	MUST(rlog_policy_equal(a, b));
	return true;
}

/* Returns the list as a new process finds it, without the lag, which depends on the clock. */
static json_t *list_archives(void)
{
	json_t *list;

	pthread_mutex_lock(&registry.lock);
	while (registry.count) {
		json_decref(registry.all[--registry.count].directory);
		json_decref(registry.all[registry.count].problem);
	}
	registry.is_loaded = false;
	pthread_mutex_unlock(&registry.lock);
	list = fsd_archives_json(directory_fd);
	for (size_t i = 0; i < json_array_size(list); i++)
		MUST(json_object_del(json_array_get(list, i), "lag_seconds") == 0);
	return list;
}

static bool read_archives(void)
{
	json_t *a = list_archives(), *b;
	const bool has_some = json_array_size(a);

	MUST(save(directory_fd) == 0);
	b = list_archives();
	MUST(json_equal(a, b));
	json_decref(a);
	json_decref(b);
	return has_some;
}

/* Any content is good: what the node does not understand, it leaves out. */
static bool read_mounts(void)
{
	const struct fsd_mounted mounted = {.mountpoint = fuzz_directory(),
					    .device = 5,
					    .first = 9};
	struct fsd_former *former = fsd_former_new();

	MUST(former);
	fsd_former_mounted(former, directory_fd, &mounted);
	fsd_former_save(former, directory_fd);
	free(former);
	return true;
}

static bool read_origin(void)
{
	const struct fsd_origin a = fsd_origin_read(directory_fd, FUZZ_CLUSTER);
	struct fsd_origin b;

	if (!a.fork)
		return false;
	MUST(unlinkat(directory_fd, names[ORIGIN], 0) == 0);
	MUST(fsd_origin_write(directory_fd, FUZZ_CLUSTER, &a) == 0);
	b = fsd_origin_read(directory_fd, FUZZ_CLUSTER);
	MUST(a.parent == b.parent && a.fork == b.fork && a.serial == b.serial &&
	     a.index == b.index);
	return true;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	static bool (*const readers[KINDS])(void) = {read_identity, read_policy, read_archives,
						     read_mounts, read_origin};
	int fd;

	if (!len)
		return false;
	prepare();
	unlinkat(directory_fd, names[input[0] % KINDS], 0); /* ext4 flushes a truncated file */
	fd = openat(directory_fd, names[input[0] % KINDS], O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
	MUST(fd >= 0 && write(fd, input + 1, len - 1) == (ssize_t)len - 1 && close(fd) == 0);
	return readers[input[0] % KINDS]();
}

/* Takes the file that the product has just written. */
static void seed(enum kind kind)
{
	const int fd = openat(directory_fd, names[kind], O_RDONLY | O_CLOEXEC);
	uint8_t input[1024] = {kind};
	const ssize_t len = fd < 0 ? -1 : read(fd, input + 1, sizeof input - 1);

	MUST(len > 0 && close(fd) == 0);
	fuzz_seed(input, (size_t)len + 1);
}

void fuzz_seeds(void)
{
	const struct fsd_identity identity = {.node = FUZZ_NODE,
					      .cluster = FUZZ_CLUSTER,
					      .state = FSD_MEMBER,
					      .claim = 1767225600,
					      .had_secret = true,
					      .address = "a.example:4001",
					      .listen = "[::1]:4001"};
	json_t *report = json_pack("{s:s, s:i, s:i, s:i, s:s}", "directory", "/a", "until", 9,
				   "index", 2, "base_at", 8, "problem", "full");
	char errmsg[FSD_ERRMSG_SIZE];

	prepare();
	MUST(fsd_identity_write(directory_fd, &identity, errmsg) == 0);
	seed(IDENTITY);
	MUST(rlog_policy_write(policy_path,
			       (struct rlog_policy){1767225600, 1, true, 7, 1, {{5, 6}}}) == 0);
	seed(POLICY);
	json_decref(fsd_archives_report(directory_fd, report, true));
	json_decref(report);
	seed(ARCHIVES);
	read_mounts();
	seed(MOUNTS);
	MUST(fsd_origin_write(directory_fd, FUZZ_CLUSTER, &(struct fsd_origin){1, 2, 3, 4}) == 0);
	seed(ORIGIN);
}
