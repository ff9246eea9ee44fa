/* The writers of an ordinary file, and those among them that have not heard of a loss. */
#include "txn/losses.h"

#include "db/users.h"

/* Whether it was in there. */
static bool take_out(struct wrep_processes *set, pid_t pid)
{
	for (unsigned i = 0; i < set->count; i++) {
		if (set->pids[i] == pid) {
			set->pids[i] = set->pids[--set->count];
			return true;
		}
	}
	return set->all;
}

static void put_in(struct wrep_processes *set, pid_t pid)
{
	take_out(set, pid);
	if (set->count < WREP_PROCESSES_MAX)
		set->pids[set->count++] = pid;
	else
		set->all = true;
}

void wrep_losses_add_writer(struct wrep_db *db, pid_t tid)
{
	put_in(&db->plain.writers, wrep_users_process_of(db, tid));
}

void wrep_losses_note(struct wrep_db *db)
{
	struct wrep_plain *p = &db->plain;

	for (unsigned i = 0; i < p->writers.count && db->opens; i++)
		put_in(&p->untold, p->writers.pids[i]);
	p->untold.all |= p->writers.all && db->opens;
	p->writers = (struct wrep_processes){0};
}

static bool take_untold(struct wrep_db *db, pid_t tid)
{
	struct wrep_processes *untold = &db->plain.untold;

	return untold->count ? take_out(untold, wrep_users_process_of(db, tid)) : untold->all;
}

void wrep_losses_told(struct wrep_db *db, pid_t tid)
{
	take_untold(db, tid);
}

bool wrep_losses_tell(struct wrep_file *f, pid_t tid)
{
	struct wrep_db *db = f->db;
	bool lost;

	if (db->files[WREP_DB] != f)
		return false;
	lost = take_untold(db, tid) || db->plain.lost;
	db->plain.lost = false;
	return lost;
}

void wrep_losses_forget(struct wrep_db *db)
{
	db->plain.untold = (struct wrep_processes){0};
}
