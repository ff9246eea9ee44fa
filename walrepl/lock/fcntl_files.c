/* Names a database's files in the lock table, and wakes the calls that wait on one. See fcntl_state.h. */
#include "lock/fcntl_state.h"
#include "txn/waits.h"

uint64_t wrep_locks_number_of(struct wrep_db *db, enum wrep_kind kind)
{
	const struct wrep_config *config = &db->w->config;
	struct wrep_file *f = db->files[kind];

	return f && db->opens ? config->host.number_of(config->host_ctx, f) : 0;
}

void wrep_locks_wake(struct wrep *w, uint64_t number, bool by_daemon)
{
	struct wrep_lock_request *r;
	bool wakes = false;

	LIST_FOREACH(r, &w->locks->waiting, wait.link) {
		if (r->number == number && (by_daemon || r->wait.is_blocked)) {
			r->wait.changes++;
			wakes = true;
		}
	}
	if (wakes)
		wrep_waits_look(w);
}
