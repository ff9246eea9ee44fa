/* The stand-ins, as standin.c, standin_file.c and standin_task.c share them. */
#ifndef FUSEFS_STANDIN_INTERNAL_H
#define FUSEFS_STANDIN_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <sys/queue.h>
#include <time.h>
#include "guarded.h"
#include "mount/mount.h"
#include "node/task.h"

struct fsd_handle;
struct fsd_inode;
struct fsd_pend;

SLIST_HEAD(held_pends, fsd_pend);

/* How it ends. Open -> created or taken. */
enum standin_state { STANDIN_OPEN, STANDIN_CREATED, STANDIN_TAKEN };

struct fsd_standin {
	struct wrep_op op;		/* first; of the CREATE that is submitted */
	SLIST_ENTRY(fsd_standin) entry; /* lock, like all down to the next comment */
	struct held_pends held;		/* creates that are not answered */
	LIST_HEAD(, fsd_handle)
	opens;	     /* the handles of those creates, and applications' other ones */
	int lock_fd; /* through the mount, RESERVED held; -1 */
	struct fsd_handle *lock_handle; /* that of `lock_fd` */
	_Atomic enum standin_state state; /* may be read without */
	bool submitted; /* the entry that creates it is on its way from here */
	/* the task's own */
	uint64_t not_before_ms;
	/* constant */
	struct fsd *fs;
	struct fsd_inode *inode; /* a reference, while it is in the list */
	mode_t mode;
	uid_t uid;
	gid_t gid;
	struct timespec made;
	char path[];
};

struct fsd_standins {
	pthread_mutex_t lock;
	SLIST_HEAD(, fsd_standin) list GUARDED_BY(lock);
	bool is_stopped GUARDED_BY(lock);
	struct fsd_task task;
	_Atomic pid_t tid; /* the thread on which the task is opening one; 0: none */
};

#endif
