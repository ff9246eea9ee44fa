/* One server's side of sync.h. */
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>
#include "client/client.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/sync.h"
#include "setup/sync_file.h"
#include "setup/units/application.h"
#include "supervise/base/kind.h"
#include "supervise/systemd/configuration.h"
#include "supervise/systemd/digests.h"
#include "supervise/workload.h"

#define KEPT "/var/backups/dqlitefs/"
#define LOCK "/run/dqlitefs-sync.lock"

/* The `files` whose content the standbys compare through a link that the trace has not followed, as a new array. */
static json_t *unfollowed(const struct fsd_job *job, const char *const *files,
			  const char *const *traced)
{
	json_t *paths = json_array();
	char real[PATH_MAX];

	FSD_EACH_STRING(path, files)
		if (realpath(path, real) && !fsd_strv_contains(traced, real) &&
		    fsd_proof_stamp(real) && fsd_configuration_allows(job->mountpoint, real))
			json_array_append_new(paths, fsd_bytes_json(path));
	return paths;
}

/* A new object with the end of each link among the `traced` paths, if a standby needs that end too. */
static json_t *ends_of_links(const struct fsd_workload *w, const char *const *traced)
{
	json_t *links = json_object();
	char real[PATH_MAX];

	FSD_EACH_STRING(path, traced) {
		json_auto_t *name = fsd_bytes_json(path);

		if (realpath(path, real) && strcmp(path, real) != 0 &&
		    fsd_configuration_needs_end(w, real))
			json_object_set_new(links, json_string_value(name), fsd_bytes_json(real));
	}
	return links;
}

/* The `names` that lead nowhere on this machine, as a new array. */
static json_t *absent_among(const json_t *names)
{
	json_t *absent = json_array();

	FSD_EACH(name, names) {
		AUTO_FREE char *path = fsd_bytes_of(name);

		if (!path || access(path, F_OK))
			json_array_append(absent, name);
	}
	return absent;
}

static json_t *list_files(struct fsd_job *job, const json_t *to_find)
{
	struct fsd_workload *w = &job->application;
	json_auto_t *packages = json_array(), *paths = json_array(), *links = NULL;
	struct fsd_mentions mentions = {.packages = packages};
	AUTO_STRV const char **files = NULL, **traced = NULL;
	AUTO_STRV const char **names = fsd_digests_own_names(job->plan.of[FSD_PLAN_ADDRESS]);
	const char *incomplete = NULL;

	if (!fsd_setup_application_find(job))
		return NULL;
	w->mentions = &mentions;
	if (fsd_workload_look(w, &(struct fsd_instance_state){0}) ||
	    w->kind->prove(w, &(struct fsd_fingerprint){0}))
		incomplete = fsd_setup_text("%s", w->public_error);
	files = fsd_configuration_files(w);
	if (fsd_strv_length(files) >= FSD_CONFIGURATION_FILES_MAX)
		incomplete = "there are too many: exempt a folder with 'dqlitefs setup --leave'";
	w->mentions = NULL;
	fsd_strv_clear(&mentions.paths);
	fsd_strv_clear(&mentions.absent);
	FSD_EACH_STRING(path, files)
		fsd_sync_file_trace(path, &traced);
	links = ends_of_links(w, traced);
	fsd_workload_close(w);
	FSD_EACH_STRING(path, traced)
		json_array_append_new(paths, fsd_bytes_json(path));
	return json_pack("{s:O, s:O, s:o, s:o, s:o, s:o*}", "paths", paths, "links", links,
			 "absent", absent_among(to_find), "unfollowed",
			 unfollowed(job, files, traced), "names", fsd_strv_json(names),
			 "incomplete", incomplete ? fsd_bytes_json(incomplete) : NULL);
}

/* The path that a request spells as `name`. NULL if this machine exempts it. */
static const char *allowed_path(const struct fsd_job *job, const char *name)
{
	char *path = fsd_setup_text("%s/", name);

	if (fsd_unescape(path) || strstr(path, "//") || strstr(path, "/./") || strstr(path, "/../"))
		return NULL;
	path[strlen(path) - 1] = '\0';
	return fsd_configuration_allows(job->mountpoint, path) ? path : NULL;
}

static json_t *read_files(const struct fsd_job *job, const json_t *names)
{
	json_t *files = json_object();

	FSD_EACH_TEXT(name, names) {
		const char *path = strcmp(name, "/etc") ? allowed_path(job, name) : name;

		if (path)
			json_object_set_new(files, name, fsd_sync_file_read(path));
	}
	return files;
}

/* The time of an entry's last change, or 0 if it is absent. */
static json_int_t changed_us(const char *path)
{
	struct stat st;

	if (lstat(path, &st))
		return 0;
	return (json_int_t)st.st_mtim.tv_sec * 1000000 + st.st_mtim.tv_nsec / 1000;
}

/* When this machine joined. Setup wrote the secret then, but a rotation renews that, and not every file system keeps a birth time. */
static json_int_t joined_us(const struct fsd_job *job)
{
	const char *state = fsd_setup_text("%s/" FSD_STATE_DIR, fsd_job_data(job));
	const json_int_t secret_us = changed_us(fsd_job_file(job, "secret"));
	struct statx st;

	if (statx(AT_FDCWD, state, 0, STATX_BTIME, &st) || !(st.stx_mask & STATX_BTIME))
		return secret_us;
	return MIN(secret_us, st.stx_btime.tv_sec * 1000000 + st.stx_btime.tv_nsec / 1000);
}

static json_t *read_times(const struct fsd_job *job, const json_t *names)
{
	json_t *times = json_pack("{s:I}", "joined", joined_us(job));

	FSD_EACH_TEXT(name, names) {
		const char *path = allowed_path(job, name);

		if (path)
			json_object_set_new(times, name, json_integer(changed_us(path)));
	}
	return times;
}

/* Creates a folder for previous files, which only root can enter. NULL after an error message. */
static const char *make_kept(void)
{
	AUTO_CLOSE const int fd = fsd_setup_make_parents(KEPT) ? fsd_setup_parent_open(KEPT) : -1;
	char path[PATH_MAX];

	strftime(path, sizeof(path), KEPT "%Y%m%dT%H%M%SZ.XXXXXX", gmtime(&(time_t){time(NULL)}));
	if (fd >= 0 && mkdtemp(path) && !fsync(fd))
		return fsd_setup_text("%s", path);
	if (fd >= 0)
		fsd_complain("cannot write in " KEPT ": %s", strerror(errno));
	return NULL;
}

/* Copies the file `name` into the folder `*kept`, which the first one creates. False after an error message. */
static bool keep(const struct fsd_job *job, const char *name, const char **kept)
{
	const char *path = allowed_path(job, name);
	json_auto_t *file = path ? fsd_sync_file_read(path) : NULL;

	if (!path || fsd_at(file, "obstacle")) {
		fsd_complain("cannot replace %s: %s", name,
			     path ? fsd_text_at(file, "obstacle") : "this machine exempts it");
		return false;
	}
	if (json_is_null(file))
		return true;
	*kept = *kept ? *kept : make_kept();
	return *kept && fsd_sync_file_write(*kept, path, file);
}

static json_t *write_files(const struct fsd_job *job, json_t *files)
{
	AUTO_CLOSE const int lock = open(LOCK, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
	const char *name, *kept = NULL;
	bool are_written = true;
	json_t *file;

	if (lock < 0 || flock(lock, LOCK_EX)) {
		fsd_complain("cannot lock " LOCK ": %s", strerror(errno));
		return NULL;
	}
	json_object_foreach(files, name, file)
	{
		if (!keep(job, name, &kept))
			return NULL;
	}
	json_object_foreach(files, name, file)
	{
		const char *path = allowed_path(job, name);

		are_written &= path && fsd_sync_file_write("/", path, file);
	}
	if (!are_written && kept)
		fsd_complain("the previous files are in %s", kept);
	return are_written ? json_pack("{s:s*}", "kept", kept) : NULL;
}

bool fsd_sync_answer(struct fsd_job *job)
{
	json_auto_t *request = isatty(STDIN_FILENO) ? NULL : json_loadf(stdin, 0, NULL);
	json_auto_t *answer = NULL;

	if (fsd_at(request, "list"))
		answer = list_files(job, fsd_at(request, "find"));
	else if (fsd_at(request, "read"))
		answer = read_files(job, fsd_at(request, "read"));
	else if (fsd_at(request, "times"))
		answer = read_times(job, fsd_at(request, "times"));
	else if (fsd_at(request, "write"))
		answer = write_files(job, fsd_at(request, "write"));
	else
		fsd_complain(
			"--stdio got no whole request: only 'app sync' itself uses this option");
	/* Lines of ASCII pass ssh.h unchanged. */
	return answer && !json_dumpf(answer, stdout, JSON_ENSURE_ASCII) && !fflush(stdout);
}
