/* See hardening.h. */
#include "setup/data/hardening.h"

#include <fts.h>
#include <libgen.h>
#include <string.h>
#include <sys/statvfs.h>
#include "base/selinux.h"
#include "mount/syscalls.h"
#include "setup/data/places.h"

/* The option that sets the label among the plan's `key`, or NULL. */
static const char *context_among(const struct fsd_job *job, enum fsd_plan_key key)
{
	FSD_EACH_STRING(option, fsd_plan_list(&job->plan, key))
		if (!strncmp(option, FSD_CONTEXT_OPTION "=", strlen(FSD_CONTEXT_OPTION "=")))
			return option;
	return NULL;
}

const char *const *fsd_hardening_mount_options(const struct fsd_job *job)
{
	const char *replaced = context_among(job, FSD_PLAN_MOUNT_OPTION)
				       ? context_among(job, FSD_PLAN_HARDENING)
				       : NULL;
	AUTO_STRV const char **kept =
		fsd_strv_difference(fsd_plan_list(&job->plan, FSD_PLAN_HARDENING),
				    FSD_STRV(replaced));

	return fsd_setup_list(
		fsd_strv_concat(kept, fsd_plan_list(&job->plan, FSD_PLAN_MOUNT_OPTION)));
}

/* ---- flags -------------------------------------------------------------------------------------- */

static bool has_flag(const char *path, unsigned long flag)
{
	char *place = fsd_setup_text("%s", path);
	struct statvfs about = {0};

	while (statvfs(place, &about) && place[1]) /* a standby's directory may be missing */
		place = dirname(place);
	return about.f_flag & flag;
}

/* Gives the mount a flag that one of the `moving` directories has. */
static void keep_flag(struct fsd_job *job, const char *const *moving, const char *name,
		      unsigned long flag)
{
	const char *option = fsd_setup_text("o=%s", name), *with = NULL;

	FSD_EACH_STRING(path, moving)
		with = has_flag(path, flag) ? path : with;
	if (!with || fsd_plan_has(&job->plan, FSD_PLAN_HARDENING, option))
		return;
	fsd_plan_add(&job->plan, FSD_PLAN_HARDENING, FSD_STRV(option));
	FSD_EACH_STRING(path, fsd_places_replicated(job))
		if (!has_flag(path, flag))
			fsd_job_warn(
				job,
				fsd_setup_text("%s gets %s from %s, because they share one mount.",
					       path, name, with));
}

/* ---- the label ---------------------------------------------------------------------------------- */

/* The label without its user and role, which decide no access to a file. */
static const char *type_and_level(const char *label)
{
	for (int i = 0; i < 2 && strchr(label, ':'); i++)
		label = strchr(label, ':') + 1;
	return label;
}

/* Describes a replicated file or folder at or below `top` that has another label than `label`. NULL: there is none. */
static const char *find_other_label(const struct fsd_job *job, const char *top, const char *label)
{
	char *roots[] = {(char *)top, NULL}, its[FSD_SELINUX_LABEL_SIZE];
	FTS *tree = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, NULL);
	const char *found = NULL;

	for (FTSENT *entry; tree && !found && (entry = fts_read(tree));) {
		if (fsd_plan_has(&job->plan, FSD_PLAN_LEAVE, entry->fts_path))
			fts_set(tree, entry, FTS_SKIP);
		else if ((entry->fts_info == FTS_F || entry->fts_info == FTS_D) &&
			 fsd_selinux_label_of(entry->fts_path, its) &&
			 strcmp(type_and_level(its), type_and_level(label)) != 0)
			found = fsd_setup_text("%s has %s", entry->fts_path, its);
	}
	if (tree)
		fts_close(tree);
	return found;
}

/* Refuses for the reason `why`, which the command `remedy` corrects. A permissive policy stops no application, and gets a warning. */
static bool cannot_label(struct fsd_job *job, const char *why, const char *remedy)
{
	const char *text = fsd_setup_text(
		"under SELinux, all files of the mount share one label, but %s.\n"
		"Correct that with %s%s",
		why, remedy,
		job->request->invitation
			? ""
			: ", or choose the label with --mount-option " FSD_CONTEXT_OPTION "=LABEL");

	if (fsd_selinux_mode() == FSD_SELINUX_ENFORCING)
		return fsd_setup_fail("%s", text);
	fsd_job_warn(job, text);
	return true;
}

/* Chooses the label of a new mount: the cluster's, or else that of the first directory that has one. */
static bool choose_label(struct fsd_job *job)
{
	const char *label = job->plan.of[FSD_PLAN_LABEL];
	const char *first = fsd_setup_word(fsd_strv_get(fsd_places_replicated(job), 0));
	char own[FSD_SELINUX_LABEL_SIZE];

	if (label && !fsd_selinux_knows(label))
		label = NULL;
	FSD_EACH_STRING(path, fsd_places_replicated(job))
		if (!label && fsd_selinux_label_of(path, own))
			label = fsd_setup_text("%s", own);
	if (!label && !job->application.kind) /* setup creates the directory */
		return true;
	if (!label)
		return cannot_label(job,
				    fsd_setup_text("%s is missing or has no label",
						   fsd_places_name(job)),
				    fsd_setup_text("mkdir -p %s && restorecon %s", first, first));
	if (!fsd_selinux_knows(label))
		return cannot_label(job,
				    fsd_setup_text("this machine's policy does not know %s", label),
				    "restorecon");
	/* An engine gives each container its own categories, so these would shut out the standbys' containers. */
	if (strpbrk(label, ",\"\\") || strstr(label, ":s0:c"))
		return cannot_label(
			job,
			fsd_setup_text("%s has categories, which differ between machines", label),
			"restorecon");
	job->plan.of[FSD_PLAN_LABEL] = label;
	fsd_plan_add(&job->plan, FSD_PLAN_HARDENING,
		     FSD_STRV(fsd_setup_text(FSD_CONTEXT_OPTION "=%s", label)));
	return true;
}

/* The label of a mount option, without the quotes and escapes that protect its commas. */
static const char *label_in(const char *option)
{
	return fsd_setup_join(fsd_setup_list(fsd_strv_split(option + strlen(FSD_CONTEXT_OPTION "="),
							    "\"\\")),
			      "");
}

static bool check_label(struct fsd_job *job, const char *const *moving)
{
	const char *option = context_among(job, FSD_PLAN_MOUNT_OPTION);
	const bool is_new = job->stage == FSD_STAGE_PLANNED;

	if (option && fsd_job_sets(job, FSD_PLAN_MOUNT_OPTION) &&
	    !fsd_selinux_knows(label_in(option)))
		return fsd_setup_fail(
			"--mount-option %s: %s", option,
			fsd_selinux_mode() == FSD_SELINUX_OFF
				? "SELinux is off on this machine: turn it on, or leave the option out"
				: "this machine's SELinux policy has no such label: see 'ls -Zd DIRECTORY'");
	if (option || fsd_selinux_mode() == FSD_SELINUX_OFF)
		return true;
	if (is_new && !choose_label(job))
		return false;
	option = context_among(job, FSD_PLAN_HARDENING);
	FSD_EACH_STRING(path, option && !job->request->invitation ? moving : NULL) {
		const char *other = find_other_label(job, path, label_in(option));

		if (other)
			return cannot_label(job,
					    fsd_setup_text("%s instead of %s", other,
							   label_in(option)),
					    "restorecon");
	}
	return true;
}

bool fsd_hardening_check(struct fsd_job *job)
{
	AUTO_STRV const char **moving = NULL;

	if (fsd_job_is_tiebreaker(job))
		return true;
	FSD_EACH_STRING(path, fsd_places_replicated(job))
		if (job->stage == FSD_STAGE_PLANNED ||
		    (job->stage == FSD_STAGE_MOVED && !fsd_places_is_moved(job, path)))
			fsd_strv_add(&moving, path);
	keep_flag(job, moving, "noexec", ST_NOEXEC);
	keep_flag(job, moving, "nosymfollow", FSD_ST_NOSYMFOLLOW);
	return check_label(job, moving);
}
