/* See hard_link.h. */
#include "names/hard_link.h"

#include "db/links.h"
#include "scope.h"
#include "txn/abort.h"
#include "txn/commit.h"

void wrep_hard_link_order(struct wrep_db *link, struct wrep_work *work)
{
	if (link && wrep_db_is_hard_link(link))
		wrep_work_is_about(work, wrep_links_follow(link)->id);
}

static bool may_have_connections(struct wrep_db *link, struct wrep_db *file) REQUIRES(file->lock)
{
	return wrep_links_has_led_to(link, file->files[WREP_DB]) && wrep_db_holds_database(file) &&
	       !wrep_db_is_uploaded(file) && !file->local.half_applied;
}

bool wrep_hard_link_is_busy(struct wrep_db *link)
{
	struct wrep_db *file = wrep_links_follow(link);

	if (file == link)
		return false;
	LOCK_SCOPE(file->lock);
	/* A commit that is delivered waits behind this job. */
	return may_have_connections(link, file) && file->pending && !file->pending->index;
}

static void revoke_file(struct wrep_db *link, struct wrep_db *file, bool only_if_open)
{
	bool is_due;

	pthread_mutex_lock(&file->lock);
	is_due = may_have_connections(link, file) && (file->opens || !only_if_open);
	pthread_mutex_unlock(&file->lock);
	if (is_due)
		wrep_db_revoke_shown(file);
}

void wrep_hard_link_begin_move(struct wrep_db *link)
{
	struct wrep_db *file = wrep_links_follow(link);

	if (file == link)
		return;
	wrep_links_hold(file);
	revoke_file(link, file, true);
}

void wrep_hard_link_end_move(struct wrep_db *link, bool has_moved)
{
	struct wrep_db *file = wrep_links_follow(link);

	if (file == link)
		return;
	if (has_moved)
		revoke_file(link, file, false);
	wrep_links_release(file);
}
