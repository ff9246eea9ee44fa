/* Writers that have lost their pages, and that the daemon cannot tell from others. */
#include "txn/unseen.h"

#include <stdlib.h>
#include <string.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"

#define LINES_A_MINUTE 6

struct wrep_unseen {
	struct wrep_unseen *next;
	struct wrep_file *lost; /* the database's file; a reference */
	struct rlog_allowance lines;
	char journal[];
};

void wrep_unseen_note(struct wrep_db *db, const char *journal)
{
	struct wrep *w = db->w;
	struct wrep_unseen *u;

	if (!db->files[WREP_DB])
		return;
	u = calloc(1, sizeof *u + strlen(journal) + 1);
	if (!u)
		abort(); /* as wrep_work_make() */
	u->lost = wrep_file_ref(db->files[WREP_DB]);
	strcpy(u->journal, journal);
	pthread_mutex_lock(&w->unseen_lock);
	u->next = w->unseen;
	w->unseen = u;
	pthread_mutex_unlock(&w->unseen_lock);
}

static void free_list(struct wrep_unseen *u)
{
	for (struct wrep_unseen *next; u; u = next) {
		next = u->next;
		wrep_file_unref(u->lost);
		free(u);
	}
}

/* The host has a reference until the kernel forgets the file, which has no name: that is behind its last close. */
static bool may_be_open(struct wrep_file *f)
{
	return atomic_load(&f->refs) > 1;
}

bool wrep_unseen_bars(struct wrep *w, const char *name, pid_t tid)
{
	struct wrep_unseen *over = NULL, *u;
	bool bars = false, tells = false;

	if (tid)
		return false;
	pthread_mutex_lock(&w->unseen_lock);
	for (struct wrep_unseen **p = &w->unseen; (u = *p);) {
		if (!may_be_open(u->lost)) {
			*p = u->next;
			u->next = over;
			over = u;
			continue;
		}
		if (!bars && !strcmp(u->journal, name)) {
			bars = true;
			tells = rlog_allowance_take(&u->lines, wrep_now_ms(), LINES_A_MINUTE);
		}
		p = &u->next;
	}
	pthread_mutex_unlock(&w->unseen_lock);
	free_list(over);
	if (tells)
		wrep_logf(
			w, 'W',
			"refused a journal to a program outside the daemon's pid namespace, which "
			"cannot be told from a writer that has lost the database: all who had that "
			"open are to close it name=%s",
			name);
	return bars;
}

void wrep_unseen_free(struct wrep *w)
{
	free_list(w->unseen);
	w->unseen = NULL;
}
