/* See job.h. */
#include "setup/base/job.h"

#include <fcntl.h>
#include <string.h>
#include "base/paths.h"
#include "client/client.h"
#include "client/units.h"
#include "daemon/data_disk.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/interrupt.h"
#include "setup/base/result.h"
#include "setup/base/warnings.h"

#define INSTANCE_MAX 220 /* the name of a unit, or of a draft, has at most 255 bytes */

static const char *const stages[FSD_STAGES] = {"planned",   "moving",	 "moved",
					       "returning", "leaving",	 "left",
					       "retired",   "exporting", "exported"};

bool fsd_job_walk(struct fsd_job *job, fsd_step_fn *const *steps)
{
	while (*steps && !fsd_interrupt_is_pending() && (*steps)(job))
		steps++;
	return !*steps;
}

bool fsd_job_announce(struct fsd_job *job, const char *format, ...)
{
	FSD_SETUP_FORMAT_INTO(job->step, format);
	fsd_setup_detail("- %s", job->step);
	fsd_result_add("steps", job->step);
	job->has_changed = true;
	return !job->request->is_dry_run;
}

void fsd_job_warn(struct fsd_job *job, const char *text)
{
	fsd_warnings_add(NULL, text);
}

bool fsd_job_sets(const struct fsd_job *job, enum fsd_plan_key key)
{
	return job->plan.of[key] && (job->stage == FSD_STAGE_PLANNED ||
				     !fsd_plan_says(&job->record, key, job->plan.of[key]));
}

bool fsd_job_has_new_options(const struct fsd_job *job)
{
	FSD_EACH_KEY(key, FSD_KEY_AGREED)
		if (job->record.of[FSD_PLAN_ID] &&
		    !fsd_plan_says(&job->plan, key, job->record.of[key]))
			return !job->request->invitation;
	return false;
}

const char *fsd_job_file(const struct fsd_job *job, const char *extension)
{
	return fsd_setup_text(FSD_SETUP_ETC "/setup/%s.%s", job->instance, extension);
}

static bool read_record(struct fsd_job *job)
{
	const char *path = fsd_job_file(job, "json"), *text = fsd_setup_file_read(path);
	json_auto_t *object = NULL;

	if (!text)
		return errno == ENOENT ||
		       fsd_setup_fail("cannot read %s: %s", path, strerror(errno));
	object = json_loads(text, 0, NULL);
	if (fsd_plan_of_json(object, FSD_KEY_ANY, &job->record) && job->record.of[FSD_PLAN_LISTEN])
		for (job->stage = 0; job->stage < FSD_STAGES; job->stage++)
			if (fsd_plan_says(&job->record, FSD_PLAN_STAGE, stages[job->stage]))
				return true;
	return fsd_setup_fail("%s is damaged, or from a newer dqlitefs, so setup does not know "
			      "which files are current: restore it, or manage the units by hand",
			      path);
}

bool fsd_job_open(struct fsd_job *job, const char *directory)
{
	char path[PATH_MAX];
	const int rv = fsd_path_resolve(directory, path);

	if (rv || !fsd_plan_is_text(path)) {
		fsd_complain("cannot use the directory %s: %s", directory,
			     rv ? strerror(-rv)
				: "its path has a control character or is no UTF-8");
		return false;
	}
	job->mountpoint = fsd_setup_text("%s", path);
	job->instance = fsd_setup_text("%s", FSD_UNITS_INSTANCE(path));
	if (strlen(job->instance) > INSTANCE_MAX)
		return fsd_setup_fail("the path %s is too long for the name of a unit: move the "
				      "directory, and leave a symbolic link in its place",
				      path);
	return read_record(job);
}

bool fsd_job_write_plan(const char *path, const struct fsd_plan *plan)
{
	json_auto_t *object = fsd_plan_json(plan, FSD_KEY_ANY);
	AUTO_FREE char *text = json_dumps(object, JSON_INDENT(2));

	if (!text)
		abort();
	return fsd_setup_file_write(path, fsd_setup_text("%s\n", text));
}

bool fsd_job_save(struct fsd_job *job)
{
	job->plan.of[FSD_PLAN_STAGE] = stages[job->stage];
	return job->request->is_dry_run ||
	       fsd_job_write_plan(fsd_job_file(job, "json"), &job->plan);
}

bool fsd_job_enter(struct fsd_job *job, enum fsd_stage stage)
{
	const enum fsd_stage before = job->stage;

	job->stage = stage;
	if (fsd_job_save(job))
		return true;
	job->stage = before;
	return false;
}

const char *fsd_job_command(const struct fsd_job *job, const char *command)
{
	return fsd_setup_text("dqlitefs %s %s", command, FSD_DIRECTORY_WORD(job->mountpoint));
}

bool fsd_job_is_first(const struct fsd_job *job)
{
	const char *const *recorded = job->record.of;

	return job->stage < FSD_STAGE_MOVED ||
	       (!recorded[FSD_PLAN_REVISION] && recorded[FSD_PLAN_APPLYING] &&
		!recorded[FSD_PLAN_JOIN] && !fsd_setup_exists(fsd_job_file(job, "invitation")));
}

bool fsd_job_is_tiebreaker(const struct fsd_job *job)
{
	return fsd_plan_says(&job->plan, FSD_PLAN_ROLE, "tiebreaker");
}

bool fsd_job_is_single(const struct fsd_job *job)
{
	return fsd_plan_says(&job->plan, FSD_PLAN_MODE, "single");
}

const char *fsd_job_address(const struct fsd_job *job)
{
	const char *const *of = job->plan.of;

	return of[of[FSD_PLAN_ADVERTISE] ? FSD_PLAN_ADVERTISE : FSD_PLAN_LISTEN];
}

const char *fsd_job_data(const struct fsd_job *job)
{
	static struct fsd_data_note note;
	char usual[PATH_MAX];

	fsd_data_disk_recall(job->mountpoint, &note);
	if (note.data[0] && job->stage != FSD_STAGE_PLANNED && fsd_plan_is_text(note.data))
		return fsd_setup_text("%s", note.data);
	if (job->plan.of[FSD_PLAN_DATA])
		return job->plan.of[FSD_PLAN_DATA];
	fsd_data_disk_default(job->mountpoint, usual);
	return fsd_setup_text("%s", usual);
}

bool fsd_job_identity(const struct fsd_job *job, struct fsd_identity *out)
{
	AUTO_CLOSE const int fd = open(fsd_setup_text("%s/" FSD_STATE_DIR, fsd_job_data(job)),
				       O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	char errmsg[FSD_ERRMSG_SIZE];

	return fd >= 0 && !fsd_identity_read(fd, out, errmsg);
}

const char *fsd_job_edited_listen(const struct fsd_job *job)
{
	const char *recorded = job->record.of[FSD_PLAN_LISTEN], *listen;
	struct fsd_identity identity;

	if (!recorded || fsd_client_pid(fsd_job_data(job)) <= 0 ||
	    !fsd_job_identity(job, &identity))
		return NULL;
	listen = identity.listen[0] ? identity.listen : identity.address;
	return fsd_addr_same(listen, recorded) ? NULL : fsd_setup_text("%s", listen);
}

json_t *fsd_job_status(const struct fsd_job *job)
{
	json_auto_t *status = fsd_client_ask(fsd_job_data(job), fsd_client_brief_status());

	return json_object_get(status, "members") ? json_incref(status) : NULL;
}

const char *fsd_job_members(const json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	char own[FSD_SHOWN_SIZE], address[FSD_SHOWN_SIZE];
	const char *list = fsd_client_text((json_t *)status, "address", own);

	for (size_t i = 0; i < json_array_size(members); i++)
		if (strcmp(fsd_client_text(json_array_get(members, i), "address", address), own) !=
		    0)
			list = fsd_setup_text("%s,%s", list, address);
	return fsd_setup_text("%s", list);
}
