/* See owners.h. */
#include "setup/data/owners.h"

#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include "backup/tree/walk.h"
#include "base/json.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/data/places.h"
#include "supervise/systemd/accounts.h"
#include "supervise/systemd/unit.h"

#define PROPERTIES \
	"User,Group,SupplementaryGroups,ExecStart,Requires,BindsTo,RootDirectory,RootImage"
/* systemd's dynamic users, and nobody. */
#define TRANSIENT_MIN 61184
#define TRANSIENT_MAX 65535
#define SPARE_MIN 60706 /* up to TRANSIENT_MIN, systemd assigns no IDs */
#define ENGINES "/var/lib/docker /var/lib/containerd /var/lib/containers /var/lib/kubelet"

struct census {
	struct fsd_job *job;
	struct fsd_owners table;
	json_t *seen;	       /* a set of keys: see is_new() */
	struct fsd_plan found; /* only FSD_PLAN_OWNERS and FSD_PLAN_ID_MAP */
	bool has_failed;
};

static bool is_new(struct census *c, const char *key)
{
	return !json_object_get(c->seen, key) && !json_object_set_new(c->seen, key, json_true());
}

static void map(struct census *c, const struct fsd_account *a)
{
	const char *kind = fsd_account_kind(a);
	const char *why = fsd_ids_add(fsd_account_ids(a, &c->table), a->cluster, a->local);

	if (why)
		c->has_failed = !fsd_setup_fail(
			"the %s %s has the ID %u here and %u in the cluster, but %s: give it an ID of its own with '%smod'",
			kind, a->name, a->local, a->cluster, why, kind);
	else if (a->cluster != a->local)
		fsd_plan_add(&c->found, FSD_PLAN_ID_MAP,
			     FSD_STRV(fsd_setup_text("map-%s=%u:%u", kind, a->cluster, a->local)));
}

/* Adds an account to the census. The first claim to a name or to an ID of the cluster holds. */
static void add(struct census *c, const struct fsd_account *a)
{
	const char *kind = fsd_account_kind(a);

	if (!is_new(c, fsd_setup_text("%s:%s", kind, a->name)) ||
	    !is_new(c, fsd_setup_text("cluster %s %u", kind, a->cluster)))
		return;
	fsd_plan_add(&c->found, FSD_PLAN_OWNERS,
		     FSD_STRV(fsd_setup_text("%s:%s:%u", kind, a->name, a->cluster)));
	if (a->local != FSD_NO_ID)
		map(c, a);
	else if (c->job->request->invitation && c->job->application.kind)
		fsd_job_warn(
			c->job,
			fsd_setup_text(
				"this machine lacks the %s %s. If the application needs it, add it,\nand run '%s'.",
				kind, a->name, fsd_job_command(c->job, "setup")));
}

static void add_lines(struct census *c, const char *lines)
{
	for (struct fsd_account a; fsd_account_next(&lines, &a);)
		add(c, &a);
}

static bool has_name(bool is_group, uint32_t id)
{
	return is_group ? getgrgid(id) != NULL : getpwuid(id) != NULL;
}

/* Gives a spare ID to each account that this machine lacks, if its files would otherwise belong to another one. */
static void set_missing_apart(struct census *c)
{
	const char *lines = c->found.of[FSD_PLAN_OWNERS];

	for (struct fsd_account a; fsd_account_next(&lines, &a);) {
		const struct fsd_ids *ids = fsd_account_ids(&a, &c->table);

		if (a.local != FSD_NO_ID || !has_name(a.is_group, fsd_id_to_local(ids, a.cluster)))
			continue;
		a.local = SPARE_MIN;
		while (has_name(a.is_group, a.local) || fsd_id_to_cluster(ids, a.local) != a.local)
			a.local++;
		map(c, &a);
	}
}

/* ---- new names ---------------------------------------------------------------------------------- */

static void add_name(struct census *c, bool is_group, const char *name)
{
	struct fsd_account a = {.is_group = is_group};
	const struct fsd_ids *ids = fsd_account_ids(&a, &c->table);

	snprintf(a.name, sizeof(a.name), "%s", name);
	a.local = fsd_account_look_up(is_group, a.name);
	a.cluster = fsd_id_to_cluster(ids, a.local);
	if (!a.local || a.local == FSD_NO_ID || !fsd_plan_is_text(a.name) ||
	    (a.local >= TRANSIENT_MIN && a.local <= TRANSIENT_MAX))
		return;
	if (ids->count < FSD_IDS_MAX)
		add(c, &a);
	else if (is_new(c, "too many"))
		fsd_job_warn(
			c->job,
			"the files have too many owners to map: give them the same IDs on all machines.");
}

static void add_id(struct census *c, bool is_group, uint32_t id)
{
	const struct passwd *user;
	const struct group *group;
	char key[32];

	snprintf(key, sizeof(key), "local %d %u", is_group, id);
	if (!is_new(c, key))
		return;
	user = is_group ? NULL : getpwuid(id);
	group = is_group ? getgrgid(id) : NULL;
	if (user || group)
		add_name(c, is_group, user ? user->pw_name : group->gr_name);
}

static int add_file(void *census, struct fsd_entry *e)
{
	add_id(census, false, e->st.st_uid);
	add_id(census, true, e->st.st_gid);
	return 0;
}

/* Ignores an entry that cannot be read, because the import reports it. */
static void ignore(void *census, const char *path, int error)
{
}

static void add_directory(struct census *c, const char *path)
{
	AUTO_CLOSE const int fd = open(path, FSD_OPEN_DIRECTORY);
	struct fsd_entry top;

	if (fd < 0 || fstat(fd, &top.st))
		return;
	add_file(c, &top);
	fsd_walk(&(struct fsd_walk){add_file, .fail = ignore, .ctx = c}, fd);
}

static void add_unit(struct census *c, const json_t *unit)
{
	const struct passwd *user;

	add_name(c, false, fsd_text_at(unit, "User"));
	FSD_EACH_STRING(property, FSD_STRV("Group", "SupplementaryGroups"))
		FSD_EACH_OWNED(group, fsd_unit_names(unit, property))
			add_name(c, true, group);
	user = getpwnam(fsd_text_at(unit, "User"));
	if (user)
		add_id(c, true, user->pw_gid);
}

/* Does the unit run a container or an image? Its files' IDs then come from that, and the host's names for them are an accident. */
static bool runs_an_image(const json_t *unit)
{
	const char *text =
		fsd_setup_text("%s %s %s", fsd_text_at(unit, "ExecStart"),
			       fsd_text_at(unit, "Requires"), fsd_text_at(unit, "BindsTo"));
	AUTO_STRV const char **words = fsd_strv_split(text, " \n/=.-");

	return fsd_strv_contains(words, "podman") || fsd_strv_contains(words, "docker") ||
	       fsd_strv_contains(words, "containerd") || fsd_strv_contains(words, "nspawn") ||
	       fsd_text_at(unit, "RootDirectory")[0] || fsd_text_at(unit, "RootImage")[0];
}

/* Adds the accounts of the application's units and files. The units come first, so that an ID which they spell out gets no name. */
static bool add_application(struct census *c)
{
	struct fsd_workload *w = &c->job->application;
	AUTO_STRV const char **names = NULL;
	json_auto_t *units = NULL;
	bool has_image = false;

	FSD_EACH_MEMBER(m, w)
		fsd_strv_add(&names, m->service);
	if (fsd_unit_show(w, "Id," PROPERTIES, names, &units))
		return fsd_setup_fail("%s", w->error);
	for (size_t i = 0; i < json_array_size(units); i++) {
		if (runs_an_image(json_array_get(units, i)))
			has_image = true;
		else
			add_unit(c, json_array_get(units, i));
	}
	for (const char *const *path = fsd_places_replicated(c->job); *path && !has_image; path++)
		add_directory(c, *path);
	return true;
}

/* `file` has the format of /etc/passwd or /etc/group. getpwent() could list a whole company. */
static void add_accounts(struct census *c, bool is_group, const char *file)
{
	FSD_EACH_PART(line, fsd_setup_file_read(file), "\n")
		add_name(c, is_group, fsd_setup_text("%.*s", (int)strcspn(line, ":"), line));
}

/* Adds the owners of the files. Without an application, any local account may be the next one, unless the machine runs containers:
 * their IDs come from their images. */
static void add_machine(struct census *c)
{
	add_directory(c, c->job->mountpoint);
	FSD_EACH_PART(path, ENGINES, " ")
		if (fsd_setup_exists(path))
			return;
	add_accounts(c, false, "/etc/passwd");
	add_accounts(c, true, "/etc/group");
}

/* ---- the plan ----------------------------------------------------------------------------------- */

/* Warns if usermod(8) has changed a replicated directory's owner for the whole cluster, as it does for a user's home directory. */
static void warn_of_usermod(struct census *c)
{
	const char *lines = c->found.of[FSD_PLAN_OWNERS];
	struct fsd_owners before;
	struct stat st;

	if (!fsd_accounts_ask_node(c->job->mountpoint, &before))
		return;
	for (struct fsd_account a; fsd_account_next(&lines, &a);) {
		const uint32_t stored = fsd_id_to_cluster(&before.users, a.local);

		if (a.is_group ||
		    json_object_get(c->seen, fsd_setup_text("cluster user %u", stored)))
			continue;
		FSD_EACH_STRING(path, fsd_places_replicated(c->job))
			if (!stat(path, &st) && st.st_uid == a.local)
				fsd_job_warn(
					c->job,
					fsd_setup_text(
						"the owner of %s was changed along with the ID of %s. Change it back after setup:\n"
						"dqlitefs app exec %s -- chown -hR --from=%u %u %s",
						path, a.name, fsd_setup_word(path),
						fsd_id_to_local(&c->table.users, stored), a.local,
						fsd_setup_word(path)));
	}
}

static bool is_mapped_by_hand(const struct fsd_job *job)
{
	const char *options = job->plan.of[FSD_PLAN_MOUNT_OPTION];

	return options && strstr(fsd_setup_text("\n%s", options), "\nmap-");
}

/* Looks for names if the command line has named the application or a directory, or without an application the mode. A mount
 * that has begun without names stays so: any machine may have stored its own numbers, and their files would change owners. */
static bool add_new_names(struct census *c)
{
	const struct fsd_job *job = c->job;
	const char *const *given = job->request->given.of;

	if (job->request->invitation)
		return true;
	if (!job->application.kind && given[FSD_PLAN_MODE] &&
	    (job->stage == FSD_STAGE_PLANNED || job->record.of[FSD_PLAN_OWNERS]))
		add_machine(c);
	return !job->application.kind || job->application.kind->is_container ||
	       !(given[FSD_PLAN_SERVICE] || fsd_job_sets(job, FSD_PLAN_DIRECTORIES)) ||
	       add_application(c);
}

bool fsd_setup_owners_fill(struct fsd_job *job)
{
	json_auto_t *seen = json_object();
	struct census c = {.job = job, .seen = seen};

	if (fsd_job_is_tiebreaker(job))
		return true;
	if (!is_mapped_by_hand(job)) {
		add_lines(&c, job->plan.of[FSD_PLAN_OWNERS]);
		add_lines(&c, job->record.of[FSD_PLAN_OWNERS]); /* an invitation may be older */
		if (c.has_failed || !add_new_names(&c))
			return false;
		set_missing_apart(&c);
		if (c.has_failed)
			return false;
	}
	job->plan.of[FSD_PLAN_OWNERS] = c.found.of[FSD_PLAN_OWNERS];
	job->plan.of[FSD_PLAN_ID_MAP] = c.found.of[FSD_PLAN_ID_MAP];
	if (job->stage == FSD_STAGE_MOVED &&
	    !fsd_plan_says(&job->record, FSD_PLAN_ID_MAP, c.found.of[FSD_PLAN_ID_MAP]))
		warn_of_usermod(&c);
	return true;
}

const char *fsd_setup_owners_user(const struct fsd_job *job)
{
	const char *user = job->plan.of[FSD_PLAN_USER], *lines = job->plan.of[FSD_PLAN_OWNERS];

	for (struct fsd_account a; user && fsd_account_next(&lines, &a);)
		if (!a.is_group && a.local != FSD_NO_ID && a.cluster == strtoul(user, NULL, 10))
			return fsd_setup_text("%u", a.local);
	return user;
}

void fsd_setup_owners_show(const struct fsd_job *job)
{
	const char *lines = job->plan.of[FSD_PLAN_ID_MAP] ? job->plan.of[FSD_PLAN_OWNERS] : NULL;

	for (struct fsd_account a; fsd_account_next(&lines, &a);)
		if (a.local != FSD_NO_ID && a.local != a.cluster)
			fsd_setup_say("%-16s %s has the ID %u here, and %u in the cluster",
				      fsd_account_kind(&a), a.name, a.local, a.cluster);
}
