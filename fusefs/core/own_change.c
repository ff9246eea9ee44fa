/* See own_change.h. */
#include "core/own_change.h"

#include <pthread.h>
#include <string.h>
#include "guarded.h"
#include "scope.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static LIST_HEAD(, fsd_pend) changes GUARDED_BY(lock);	 /* at most one for each directory */

void fsd_own_change_begin(struct fsd_pend *pend, bool with_target)
{
	LOCK_SCOPE(lock);

	pend->change.with_target = with_target;
	pend->change.is_submitted = false;
	LIST_INSERT_HEAD(&changes, pend, change.link);
}

void fsd_own_change_submitted(struct fsd_pend *pend)
{
	LOCK_SCOPE(lock);

	pend->change.is_submitted = true;
}

void fsd_own_change_end(struct fsd_pend *pend)
{
	LOCK_SCOPE(lock);

	LIST_REMOVE(pend, change.link);
}

enum fsd_own_change_state fsd_own_change_of(fuse_ino_t parent, const char *name)
{
	const struct fsd_pend *pend;
	LOCK_SCOPE(lock);

	LIST_FOREACH(pend, &changes, change.link)
		if ((pend->parent == parent && !strcmp(pend->name, name)) ||
		    (pend->change.with_target && pend->new_parent == parent &&
		     !strcmp(pend->new_name, name)))
			return pend->change.is_submitted ? FSD_CHANGE_SUBMITTED : FSD_CHANGE_BEGINS;
	return FSD_UNCHANGED;
}
