/* Processes that may have copied a file while other nodes wrote it. */
#include "db/copiers.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include "base/report.h"
#include "base/wrep.h"
#include "db/users.h"

struct wrep_copier {
	struct wrep_copier *next;
	pid_t process;
	uint64_t version; /* that the files showed at its open */
};

/* Forget that process, and those that have ended. */
static void forget(struct wrep_db *db, pid_t process)
{
	const struct wrep_config *config = &db->w->config;

	for (struct wrep_copier **p = &db->users.copiers, *c; (c = *p);) {
		if (c->process != process && !config->host.has_ended(config->host_ctx, c->process)) {
			p = &c->next;
			continue;
		}
		*p = c->next;
		free(c);
	}
}

int wrep_copiers_open(struct wrep_db *db, pid_t tid, int flags, bool may_lag)
{
	bool copies = (flags & O_ACCMODE) == O_RDONLY && may_lag;
	pid_t process = copies || db->users.copiers ? wrep_users_process_of(db, tid) : 0;
	struct wrep_copier *c;

	if (!process)
		return 0;
	forget(db, process);
	if (!copies)
		return 0;
	c = malloc(sizeof *c);
	if (!c)
		return -ENOMEM;
	*c = (struct wrep_copier){db->users.copiers, process, db->local.version};
	db->users.copiers = c;
	return 0;
}

void wrep_copiers_outdate(struct wrep_db *db)
{
	assert(db->local.foreign_version <= db->state.version);
	db->local.foreign_version = db->state.version;
}

int wrep_copiers_admit_removal(struct wrep_db *db, pid_t tid, uint64_t *version_below)
{
	const pid_t process = db->users.copiers ? wrep_users_process_of(db, tid) : 0;
	const struct wrep_copier *c = db->users.copiers;

	while (c && c->process != process)
		c = c->next;
	if (c)
		*version_below = db->state.version + 1;
	if (!c || c->version >= db->local.foreign_version)
		return 0;
	forget(db, process);
	wrep_logf(db->w, 'W',
		  "refused a removal: another node has committed more than this process has read, "
		  "so the process's copy is incomplete; repeat the move process=%d name=%s",
		  (int)tid, db->name);
	return -EBUSY;
}

void wrep_copiers_free(struct wrep_db *db)
{
	for (struct wrep_copier *c = db->users.copiers, *next; c; c = next) {
		next = c->next;
		free(c);
	}
}
