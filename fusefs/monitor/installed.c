/* The installed program's version. The daemon does not run the file for that, but searches it for the marker below, as what(1) does. */
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/version.h"
#include "guarded.h"
#include "monitor/internal.h"

/* Every later release must contain this marker, because running daemons search for it. */
static const char marker[] = "@(#)dqlitefs " FSD_VERSION;
#define PREFIX_LENGTH (sizeof(marker) - sizeof(FSD_VERSION))

#define VERSION_CHARACTERS "0123456789.-+~abcdefghijklmnopqrstuvwxyz"
#define CHUNK_BYTES (64u << 10)
#define OVERLAP_BYTES (PREFIX_LENGTH + RLOG_VERSION_SIZE)
#define SEARCHED_BYTES_MAX (256u << 20)

static char path[PATH_MAX]; /* constant after fsd_installed_init() */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct stat known_file GUARDED_BY(lock);
static struct fsd_installed known GUARDED_BY(lock);

void fsd_installed_init(void)
{
	// NOLINTNEXTLINE(performance-no-int-to-ptr): getauxval() returns an address as a number
	const char *given = (const char *)getauxval(AT_EXECFN);

	/* The path given to exec is better where it stays valid: an upgrade may switch a symbolic link in it. */
	if (given && given[0] == '/' && strncmp(given, "/proc/", strlen("/proc/")) != 0)
		snprintf(path, sizeof(path), "%s", given);
	else if (readlink("/proc/self/exe", path, sizeof(path) - 1) < 0)
		path[0] = '\0';
	/* While the path leads to the running program, there is nothing to search. */
	pthread_mutex_lock(&lock);
	if (!stat("/proc/self/exe", &known_file))
		snprintf(known.version, sizeof(known.version), "%s", FSD_VERSION);
	pthread_mutex_unlock(&lock);
}

const char *fsd_installed_path(void)
{
	return path;
}

/* Finds the version behind the marker in a chunk. `chunk[size]` must be a character that no version has, other than zero. */
static bool find_version(const char *chunk, size_t size, char version[RLOG_VERSION_SIZE])
{
	const char *at = chunk;

	while ((at = memmem(at, size - (size_t)(at - chunk), marker, PREFIX_LENGTH))) {
		size_t length;

		at += PREFIX_LENGTH;
		length = strspn(at, VERSION_CHARACTERS);
		if (length && length < RLOG_VERSION_SIZE && !at[length]) {
			memcpy(version, at, length + 1);
			return true;
		}
	}
	return false;
}

/* Searches the installed file for its version. False: it could not be read, so a later call should try again. */
static bool read_version(char version[RLOG_VERSION_SIZE])
{
	const int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	char *chunk = malloc(CHUNK_BYTES + 2);
	ssize_t n = -1;

	for (off_t at = 0; fd >= 0 && chunk && at < SEARCHED_BYTES_MAX;
	     at += (off_t)(CHUNK_BYTES - OVERLAP_BYTES)) {
		n = pread(fd, chunk, CHUNK_BYTES, at);
		if (n <= 0)
			break;
		memcpy(chunk + n, " ", 2);
		if (find_version(chunk, (size_t)n, version))
			break;
	}
	free(chunk);
	if (fd >= 0)
		close(fd);
	return n >= 0;
}

static bool is_unchanged(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
	       a->st_ctim.tv_sec == b->st_ctim.tv_sec && a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

void fsd_installed_get(struct fsd_installed *out)
{
	struct stat st;

	*out = (struct fsd_installed){0};
	if (stat(path, &st) || !S_ISREG(st.st_mode))
		return;
	pthread_mutex_lock(&lock);
	if (!is_unchanged(&st, &known_file)) {
		known = (struct fsd_installed){0};
		known_file = read_version(known.version) ? st : (struct stat){0};
		known.is_newer = known.version[0] && strverscmp(known.version, FSD_VERSION) > 0;
	}
	*out = known;
	pthread_mutex_unlock(&lock);
}
