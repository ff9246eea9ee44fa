/* See accounts.h. */
#include "supervise/systemd/accounts.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include "client/client.h"
#include "client/units.h"
#include "supervise/base/release.h"
#include "supervise/base/step.h"

const char *fsd_account_kind(const struct fsd_account *a)
{
	return a->is_group ? "group" : "user";
}

struct fsd_ids *fsd_account_ids(const struct fsd_account *a, struct fsd_owners *owners)
{
	return a->is_group ? &owners->groups : &owners->users;
}

uint32_t fsd_account_look_up(bool is_group, const char *name)
{
	const struct passwd *user;
	const struct group *group;

	if (!name[strspn(name, "0123456789")])
		return (uint32_t)MIN(strtoull(name, NULL, 10), FSD_NO_ID);
	if (is_group) {
		group = getgrnam(name);
		return group ? group->gr_gid : FSD_NO_ID;
	}
	user = getpwnam(name);
	return user ? user->pw_uid : FSD_NO_ID;
}

bool fsd_account_next(const char **lines, struct fsd_account *out)
{
	while (*lines) {
		const char *line = *lines, *end = strchr(line, '\n');
		char kind[6], digits[11];

		*lines = end ? end + 1 : NULL;
		if (sscanf(line, "%5[a-z]:%255[^:\n]:%10[0-9]", kind, out->name, digits) != 3)
			continue;
		out->is_group = !strcmp(kind, "group");
		out->cluster = fsd_account_look_up(out->is_group, digits);
		out->local = fsd_account_look_up(out->is_group, out->name);
		return true;
	}
	return false;
}

bool fsd_accounts_ask_node(const char *mountpoint, struct fsd_owners *out)
{
	struct fsd_mountinfo mount;
	json_auto_t *status = NULL;

	if (mountpoint[0] && !fsd_mountinfo_at(mountpoint, &mount))
		status =
			fsd_client_ask(mount.source, json_pack("{s:s, s:b, s:b}", "command",
							       "status", "brief", 1, "partial", 1));
	fsd_owners_of_status(status, out);
	return json_object_get(status, "node");
}

int fsd_accounts_prove(struct fsd_workload *w, const char *user, struct fsd_fingerprint *f)
{
	json_auto_t *record = w->mountpoint[0] ? fsd_units_record(w->mountpoint) : NULL;
	const char *lines = fsd_string_at(record, "owners");
	struct fsd_owners table = {0};
	/* No check in setup, which is about to rewrite the table, or of a silent node, which another condition reports. */
	const bool has_table = !w->is_in_setup && fsd_accounts_ask_node(w->mountpoint, &table);
	const struct passwd *entry = getpwnam(user);
	uint32_t id = entry ? fsd_id_to_cluster(&table.users, entry->pw_uid) : FSD_NO_ID;
	char part[32];

	for (struct fsd_account a; fsd_account_next(&lines, &a);) {
		const uint32_t shown = fsd_id_to_local(fsd_account_ids(&a, &table), a.cluster);

		if (has_table && !f->is_version_only && a.local != FSD_NO_ID && a.local != shown)
			return fsd_step_fail(
				w, -EINVAL,
				"the %s %s has the ID %u now, but its files have %u: run dqlitefs setup %s",
				fsd_account_kind(&a), a.name, a.local, shown,
				FSD_DIRECTORY_WORD(w->mountpoint));
		if (id != FSD_NO_ID && !a.is_group && !strcmp(a.name, user))
			id = a.cluster;
	}
	snprintf(part, sizeof(part), "user ID %u", id);
	if (id != FSD_NO_ID)
		fsd_release_add_to_both(f, part);
	return 0;
}
