/* See users.h. */
#include "backup/restore/users.h"

#include <dirent.h>
#include <stdio.h>
#include <string.h>
#include "backup/tree/sink.h"
#include "base/json.h"
#include "base/open_files.h"
#include "base/process.h"
#include "client/cli.h"
#include "mount/mountinfo.h"
#include "mount/users.h"
#include "scope.h"

static void warn_of(const char *programs)
{
	fsd_complain("warning: restart %s, or what it writes to removed files is lost", programs);
}

void fsd_restore_warn_of_users(const struct fsd_restore *r)
{
	json_auto_t *nodes = fsd_sink_users_elsewhere(r->mount.source, NULL);
	struct fsd_users users = {0};
	char shown[FSD_SHOWN_SIZE];

	fsd_users_find(r->mount.device, &users);
	if (users.with_files.count)
		warn_of(users.with_files.names);
	FSD_EACH(node, nodes)
		warn_of(fsd_sink_users_text(node, shown));
}

/* Warns of each bind mount that `pid` sees, and whose file is no longer in the mount. `told` is a set of lines of mountinfo. */
static void warn_of_binds_of(const struct fsd_restore *r, pid_t pid, json_t *told)
{
	AUTO_FREE char *line = NULL;
	struct fsd_mountinfo bind;
	char path[64], name[32];
	size_t size = 0;
	FILE *table;

	snprintf(path, sizeof(path), "/proc/%d/mountinfo", pid);
	table = fopen(path, "re");
	if (!table)
		return;
	while (getline(&line, &size, table) > 0) {
		if (!strstr(line, "//deleted ") || json_object_get(told, line))
			continue;
		json_object_set_new_nocheck(told, line, json_true());
		fsd_process_name(pid, name, sizeof(name));
		if (fsd_mountinfo_parse(line, &bind) && bind.device == r->mount.device)
			fsd_complain("warning: %s (pid %d) still has the previous %s, as a bind "
				     "mount: restart its container, or mount that again",
				     name, pid, bind.mountpoint);
	}
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
	fclose(table);
}

void fsd_restore_warn_of_binds(const struct fsd_restore *r)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	json_auto_t *told = json_object();

	for (pid_t pid; (pid = fsd_process_next(proc));)
		warn_of_binds_of(r, pid, told);
}
