/* A whole replica, applier and all, with the test in the place of raftlog and of fusefs.
 *
 * The linker's --wrap brings the replica's calls of raftlog here (the list is in tests/unit/meson.build). What it
 * submits lies in a queue until the test delivers it, or lets it fail, or delivers instead what another node
 * might have submitted. The test's thread is raftlog's. A second thread takes turns with it, and only hands over the notes
 * that the node sends to itself. Time decides nothing there: raftlog ticks only in lead().
 *
 * The node has the daemon's default options, unless a test chooses others. */
#ifndef REPLICA_RIG_H
#define REPLICA_RIG_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <sys/types.h>
#include "base/work.h"
#include "base/wrep.h"
#include "record/entry.h"
#include "requests.h"

#define PAGE 4096u
#define ROOM 64u
#define AS_SQLITE (O_RDWR | O_NOFOLLOW) /* the flags of its opens */

extern struct wrep *w;
extern char replica_dir[];	     /* the data directory's path */
extern int dir_fd, state_fd, shm_fd; /* the data directory; for the state; for -shm */
extern char failure[1024];	     /* what the replica could not go on for */
extern char last_error[1024];	     /* the last line that it logged as an error */

/* ---- in the place of raftlog ------------------------------------------------------------------- */

/* Submitted, in order; those before `taken` have been dealt with. */
extern struct rlog_request *submitted[ROOM];
extern unsigned submitted_count, taken;
/* What happens, once, before the next one who submits runs again; or NULL. */
extern void (*_Atomic overtakes_submitter)(void);
/* The same, when the thread that has set it next asks for the log's status. */
extern _Thread_local void (*overtakes_status)(void);
/* Of the last entry that was delivered, and of the next. */
extern uint64_t index_now, term_now;
/* What the log begins with; NULL: nothing. */
extern struct rlog_buf *restored;
extern uint64_t restored_index, restored_last;
extern bool only_voter;		  /* no other node */
extern uint64_t other_leader;	  /* that the status names, or 0 */
extern struct rlog_buf *snapshot; /* the last one that it took */
extern uint64_t snapshot_index;

unsigned waiting(void);
struct rlog_request *take(void);
void end(struct rlog_request *req, enum rlog_outcome outcome);
/* What raftlog's apply() returned: -EAGAIN is tried again by the other. */
int deliver_once(struct rlog_buf *buf, struct rlog_request *req);
void deliver_buf(struct rlog_buf *buf, struct rlog_request *req);
/* Deliver the next of what was submitted, to its originator or (`known` false) as one whose request
 * has ended. Returns what it was. */
enum wrep_entry_type deliver(bool known);
/* The entries of deliver() seem to have taken so long. */
extern unsigned delivery_ms;
/* As the callbacks `view` and `caught_up`. After a view the node has got the notes that it has sent to itself. */
void show_view(const struct rlog_view *view);
void catch_up(void);
/* It becomes the leader, and may write. */
void lead(void);
/* Another node makes a database: its id. */
uint64_t foreign_database(const char *name);

/* ---- in the place of fusefs -------------------------------------------------------------------- */

/* Who holds every lock; 0: the application here takes no locks, and is alone. */
extern pid_t locker;


/* So many more times the kernel does not accept a file's new size. */
extern _Atomic unsigned refused_sizes;

/* Called when the kernel is to drop pages of the file; or NULL. */
extern void (*_Atomic on_invalidate)(struct wrep_file *file);

/* An operation that somebody waits for. */
struct op {
	struct wrep_op op;
	_Atomic int result; /* 1: not ended */
	struct wrep_request request; /* serve()'s */
	int (*attempt)(struct wrep_op *op);
};

void op_done(struct wrep_op *op, int result);
int wait_op(struct op *o);
/* Serves a request as the mount does: `attempt` is repeated as long as walrepl says so. wait_op() gives the answer. */
void serve(struct op *o, int (*attempt)(struct wrep_op *op));
/* The application's one handle of the file, which close_database() releases, and its requests through that handle. */
struct wrep_handle *handle_of(struct wrep_file *f);
int write_file(struct wrep_file *f, const void *buf, size_t len, uint64_t off, struct wrep_op *op);
int truncate_file(struct wrep_file *f, uint64_t size, struct wrep_op *op);
int sync_file(struct wrep_file *f, struct wrep_op *op);
int flush_file(struct wrep_file *f, struct wrep_op *op);
/* The application of the node that leads makes a file, and has it open with these flags. */
struct wrep_file *create_file(const char *name, int flags);
/* As SQLite does before every transaction. So the node learns that an empty file is to become a database. */
void look_for_journal(const char *database);
/* SQLite makes a file, and looks for its journal. */
struct wrep_file *make_database(const char *name);
void close_database(struct wrep_file *f);
/* Takes the lock that SQLite keeps until it has committed or rolled back. Without it, the node takes a journal whose commit has
 * an unknown outcome for a dead writer's, and removes it. Returns a descriptor, whose close releases the lock. */
int lock_for_writing(const char *database);
/* A page as the tests write them: by its number and one byte, which SQLite's readers notice if it has become
 * greater. */
void fill_page(uint8_t *page, uint32_t pgno, uint8_t content);
/* The application begins a.db-journal for a database of `pages`, and keeps it open. The reference outlasts the release. */
struct wrep_file *open_journal(uint8_t pages);
void release_journal(struct wrep_file *journal);
/* The application writes `pages` of them to a.db in rollback mode. 0, or the error that ended it. */
int write_uncommitted(struct wrep_file *f, uint32_t pages, uint8_t content);
/* All of them, and removes its journal, whose result this is. */
int write_transaction(struct wrep_file *f, uint32_t pages, uint8_t content, struct op *o);
/* The database's file holds so many of them. */
void expect_content(const char *name, uint32_t pages, uint8_t content);

/* ---- its life ------------------------------------------------------------------------------------- */

/* --mode=single, for the next start(). teardown() clears it. */
extern bool is_single;

/* On what is in the directories. */
void start(void);
/* A new one, caught up with an empty log. */
int setup(void **state);
/* The same with --mode=single. */
int setup_single(void **state);
int teardown(void **state);
#define TEST_SINGLE(test) {#test " (single)", test, setup_single, teardown, NULL}
void wipe_state(void);
/* Runs the tests between making the directories and removing them: main()'s result. */
int replica_run(const char *name, const struct CMUnitTest *tests, size_t count);

#endif
