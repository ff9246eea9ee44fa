/* See access_lists.h. The application's users are those of its processes, and the one that its unit or container names. */
#include "setup/data/access_lists.h"

#include <grp.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include "backup/tree/acl.h"
#include "base/open_files.h"
#include "client/cli.h"
#include "setup/base/files.h"
#include "setup/data/processes.h"

#define GROUPS_MAX 1024

struct user {
	struct user *next;
	struct fsd_acl_user ids;
	gid_t groups[GROUPS_MAX];
};

static struct user *users; /* without root */
static bool has_users, has_warned;

/* Adds a user to the list, and returns it. NULL for root, and for a user that is known already. */
static struct user *add_user(uid_t uid)
{
	struct user *user = users;

	while (user && user->ids.uid != uid)
		user = user->next;
	if (user || !uid)
		return NULL;
	user = fsd_setup_memory(sizeof(*user));
	user->next = users;
	user->ids = (struct fsd_acl_user){.uid = uid, .groups = user->groups};
	return users = user;
}

/* Reads the numbers of a line of /proc/PID/status, and returns their count. */
static size_t read_ids(const char *status, const char *label, unsigned *ids, size_t max)
{
	const char *at = fsd_process_field(status, label);
	size_t count = 0;

	for (char *end; count < max; at = end) {
		at += strspn(at, " \t");
		if (*at < '0' || *at > '9')
			break;
		ids[count++] = (unsigned)strtoul(at, &end, 10);
	}
	return count;
}

static void add_process(const char *process)
{
	const char *status = fsd_setup_file_read(fsd_setup_text("%s/status", process));
	unsigned uids[4], gids[4]; /* the last is the one for files */
	struct user *user;

	if (read_ids(status, "Uid", uids, 4) < 4 || read_ids(status, "Gid", gids, 4) < 4)
		return;
	user = add_user(uids[3]);
	if (!user)
		return;
	user->groups[0] = gids[3];
	user->ids.group_count = 1 + read_ids(status, "Groups", user->groups + 1, GROUPS_MAX - 1);
}

static void add_account(uid_t uid)
{
	struct user *user = uid == FSD_UNKNOWN_USER ? NULL : add_user(uid);
	const struct passwd *account = user ? getpwuid(uid) : NULL;
	int count = GROUPS_MAX;

	if (account && getgrouplist(account->pw_name, account->pw_gid, user->groups, &count) >= 0)
		user->ids.group_count = (size_t)count;
}

static void find_users(struct fsd_job *job)
{
	if (has_users || !job->application.kind)
		return;
	has_users = true;
	FSD_EACH_STRING(process, fsd_processes_of(&job->application))
		add_process(process);
	FSD_EACH_MEMBER(member, &job->application)
		add_account(member->user);
}

static const char *name_of(uid_t uid)
{
	const struct passwd *account = getpwuid(uid);

	return account ? fsd_setup_word(account->pw_name) : fsd_setup_text("%u", uid);
}

bool fsd_access_lists_check(struct fsd_job *job, const char *top, const struct fsd_entry *e)
{
	const char *word;
	const struct user *user;
	char path[FSD_SHOWN_SIZE];
	struct stat st = e->st;

	if (!fsd_acl_narrow(e, &st) && !fsd_acl_is_inherited(e))
		return true;
	find_users(job);
	for (user = users; user && !fsd_acl_is_needed(e, &user->ids);)
		user = user->next;
	if (users && !user && has_warned)
		return true;
	word = fsd_setup_word(top);
	fsd_shown(fsd_setup_text("%s%s%s", top, e->path[0] ? "/" : "", e->path), path);
	if (user)
		return fsd_setup_fail(
			"the user %s needs the access control list of %s, and a mount has no such lists: give that user access as the owner or through the group, for example with 'chown -R %s %s'",
			name_of(user->ids.uid), path, name_of(user->ids.uid), word);
	if (!users && fsd_acl_is_needed(e, NULL))
		return fsd_setup_fail(
			"the application may need the access control list of %s, and a mount has no such lists: give its user access as the owner or through the group, and remove the lists with 'setfacl -R -b %s'",
			path, word);
	if (!has_warned)
		fsd_job_warn(
			job,
			fsd_setup_text(
				"a mount has no access control lists, such as that of %s. The users and groups that they name lose\n"
				"their access, and the umask decides about new files. See them with: getfacl -Rs %s",
				path, word));
	has_warned = true;
	return true;
}
