/* The name cache: what the kernel keeps of directories that this node watches (watched.h): names, missing names, attributes and listings.
 * It also keeps the absence of a database's -journal and -wal, and an empty -journal, without a watch. name_cache.c explains how it forgets them.
 * leased.h explains why that is safe with strict reads.
 *
 * Any thread may call these functions. Those with `fs` may call walrepl, so only once inside (admission.h).
 */
#ifndef FUSEFS_CORE_NAME_CACHE_H
#define FUSEFS_CORE_NAME_CACHE_H

#include "mount/fuse.h"
#include "mount/mount.h"

#define FSD_KEPT_S 3600.0 /* the timeout of what the kernel may keep */

struct fsd_inode;
struct fsd_kept_name;
struct fsd_pend;

/* Part of each inode, all zero at first. The fields are private, and the name cache's lock guards them. */
struct fsd_kept {
	struct fsd_kept_name *name; /* by which the kernel may find it */
	uint8_t lookups;	    /* that the kernel has repeated */
	uint8_t doubt;
};

/* Turns the name cache on. Without this call, or on a kernel that cannot expire names, nothing is kept. [the INIT request] */
void fsd_name_cache_init(struct fsd *fs, const struct fuse_conn_info *conn);
/* Resumes the requests that wait here, and holds no further one. The session must still answer requests. [main thread] */
void fsd_name_cache_stop(struct fsd *fs);

/* Makes the kernel forget a name of a watched directory, or all names of the slot, because another node is about to change
 * it. Returns whether that is complete. It serves as `recall` of struct wrep_host. */
bool fsd_name_cache_recall(unsigned slot, uint64_t name, bool is_urgent);
/* Makes the kernel keep nothing of a directory, in which the daemon is about to create a name, until fsd_name_cache_resume().
 * That must follow in any case. False: it has not forgotten within a second. [a thread that may wait] */
bool fsd_name_cache_suspend(uint64_t dir_id);
void fsd_name_cache_resume(uint64_t dir_id);
/* Sets whether the kernel is to keep nothing at all. The second function returns whether it has forgotten everything. */
void fsd_name_cache_set_emptying(bool on);
bool fsd_name_cache_is_empty(void);
/* Is it a request of a worker of the name cache? Such a request must wait for nothing. */
bool fsd_name_cache_is_own(fuse_req_t req);

/* A request's look at a directory. The request takes it before it reads anything there. */
struct fsd_look {
	fuse_ino_t number; /* 0: nothing may be kept */
	uint64_t dir_id;
	bool is_watched; /* so the request need not catch up */
	bool is_cached;	 /* and the kernel may keep the answer */
	uint32_t recalls, side_changes;
};
struct fsd_look fsd_name_cache_look(struct fsd *fs, fuse_ino_t directory);

/* ---- names -------------------------------------------------------------------------------------- */

/* May the kernel keep the answer to a lookup, which is `inode` or nothing? Call one of them just before the answer. */
bool fsd_name_cache_found(struct fsd *fs, fuse_req_t req, const struct fsd_look *look,
			  const char *name, struct fsd_inode *inode);
bool fsd_name_cache_missed(struct fsd *fs, const struct fsd_look *look, const char *name,
			   pid_t tid);

/* Notes that a program here has renamed the inode. The lookups of a rename are no reason to keep a name. */
void fsd_name_cache_renamed(struct fsd_inode *inode);

/* May the kernel still find the inode by a name that another node has changed to this one? */
bool fsd_name_cache_has_other_name(const struct fsd_inode *inode, fuse_ino_t parent,
				   const char *name);

/* Notes the arrival of an application's lookup. Only once inside. */
void fsd_name_cache_asked(fuse_ino_t parent, const char *name, pid_t tid);
/* Notes that a lookup is about to be answered. */
void fsd_name_cache_lookup_ends(fuse_ino_t parent, const char *name, pid_t tid, bool is_recheck);

/* Would the kernel report this name as missing, while other nodes show it? Call it before a request
 * makes the name. The answer ESTALE ends that. */
bool fsd_name_cache_hides(fuse_ino_t parent, const char *name);
/* Notes that a request which makes the name, other than a rename, is about to be answered with `result`. */
void fsd_name_cache_creation_ends(fuse_ino_t parent, const char *name, int result);

/* Begins to expire a name for an attempt to remove or rename it (own_change.h). 0: the kernel does not keep it; -ESTALE: it
 * does, and that answer ends it; -EAGAIN: it may, and needs a recheck (recheck.h). `tid` is the caller, or 0 if unseen. */
int fsd_name_cache_withdraws(fuse_ino_t parent, const char *name, pid_t tid);
/* Notes that the thread of a recheck has returned from its lookups so far. True: the kernel does not keep the name. */
bool fsd_name_cache_rechecked(fuse_ino_t parent, const char *name, pid_t tid);
/* May a change of the name have had its one ESTALE already? */
bool fsd_name_cache_awaits_retry(fuse_ino_t parent, const char *name);
/* If the name was kept, paths through `parent` are to wait until the kernel has finished its rename, or until `until_ms`. */
void fsd_name_cache_pause(fuse_ino_t parent, const char *name, uint64_t until_ms);
void fsd_name_cache_unpause(fuse_ino_t parent);
/* Must a GETATTR that arrived at `arrived_ms`, by rlog_clock_ms(), still wait for the pause of the directory? */
bool fsd_name_cache_is_paused(fuse_ino_t directory, uint64_t arrived_ms);
/* Voids the earlier looks at `parent`. Call it when an attempt to remove or rename a name there is about to end. */
void fsd_name_cache_changed(struct fsd *fs, fuse_ino_t parent);
/* Notes the `result` of a removal or rename. After -ESTALE, the name is not kept until the call has been repeated. */
void fsd_name_cache_change_ends(fuse_ino_t parent, const char *name, pid_t tid, int result);
/* Expires the name and the listing if a change that is about to fail with `result` may have been made all the same. */
void fsd_name_cache_answers(fuse_ino_t parent, const char *name, int result);

/* Expires the name of a side file that the daemon may have created, unknown to the kernel. */
void fsd_name_cache_created(struct fsd *fs, const char *path);
/* Expire the side files of `name`, whose lookups must reach the daemon unless it is a database. Call them when the name has
 * changed unknown to the kernel; before the kernel removes it; and before the kernel is told that it leads to `inode`. */
void fsd_name_cache_replaced(uint64_t dir_id, const char *name);
void fsd_name_cache_removes(struct fsd *fs, fuse_ino_t parent, const char *name);
void fsd_name_cache_leads_to(struct fsd *fs, fuse_ino_t parent, const char *name,
			     const struct fsd_inode *inode);

/* ---- attributes --------------------------------------------------------------------------------- */

enum fsd_cover {
	FSD_NOT_KEPT, /* a path has led to the file by a lookup */
	FSD_COVERED, /* no other node changes the file without a recall, except by a commit to a database */
	FSD_IN_DOUBT, /* a path may have led to it by a recalled name, so the request has to catch up */
};
enum fsd_cover fsd_name_cache_cover(const struct fsd_inode *inode);
/* May a catch-up end the doubt about the file? Ask before it; if true, call fsd_name_cache_doubt_ends() after it. */
bool fsd_name_cache_doubt_may_end(struct fsd_inode *inode);
void fsd_name_cache_doubt_ends(struct fsd_inode *inode);

/* May a GETATTR of the directory have to wait? The kernel sends one before it uses a name there, unless it keeps the answer. */
bool fsd_name_cache_is_barred(fuse_ino_t directory);
struct fsd_bar {
	uint64_t
		number; /* rises with each directory that is barred; 0: it is not, or merely paused */
	bool has_sent_back; /* a call */
};
struct fsd_bar fsd_name_cache_bar(fuse_ino_t directory);
/* Notes that a call at the bar gets ESTALE. The bar then lasts until all outdated names there have expired, so that the retry meets
 * no further one. Returns the number of the newest bar of any directory. */
uint64_t fsd_name_cache_sends_back(fuse_ino_t directory);
/* The longest wait at a barred directory: half an election timeout. */
unsigned fsd_name_cache_hold_ms(const struct fsd *fs);
/* Parks the GETATTR `pend` of a directory while a recalled name in it has yet to expire. True: it waits, and is resumed
 * through fs->caught_up. Takes `pend` in any case. */
bool fsd_name_cache_holds(struct fsd_pend *pend);
/* May the kernel keep the attributes that a request has read after this look? */
bool fsd_name_cache_attributes(const struct fsd_look *look);

/* ---- listings ----------------------------------------------------------------------------------- */

/* Sets the flags for the kernel's cache at a directory's open. Returns the handle's generation; 0:
 * it does not use the cache. */
uint32_t fsd_name_cache_listing_opens(fuse_ino_t directory, struct fuse_file_info *fi);
/* The same for a handle that has used the cache under a previous daemon. 0: out of memory. */
uint32_t fsd_name_cache_listing_inherit(fuse_ino_t directory, uint64_t dir_id);
void fsd_name_cache_listing_closes(fuse_ino_t directory, uint32_t generation);
/* Notes that a listing shows the directory, so a program may enter it soon. No lock of walrepl may be held. */
void fsd_name_cache_expects(struct fsd *fs, uint64_t dir_id);
/* Notes that a handle is about to get names. `suits`: they are all, and only the kernel's requests or recalls change them. */
void fsd_name_cache_listed(const struct fsd_look *look, uint32_t generation, bool suits);
/* May a handle be told that there are no more names, which completes the kernel's cache? False: drop that cache first. */
bool fsd_name_cache_listing_may_end(fuse_ino_t directory, uint32_t generation);

#endif
