/* The name cache: what the kernel keeps of directories that this node watches (watched.h): names, missing names, attributes and listings.
 * It also keeps the absence of a database's -journal and -wal, and an empty -journal, without a watch. name_cache.c explains how it forgets them.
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

/* Without this call, or on a kernel that cannot expire names, nothing is kept. [the INIT request] */
void fsd_name_cache_init(struct fsd *fs, const struct fuse_conn_info *conn);
/* Resumes the requests that wait here, and holds no further one. The session must still answer requests. [main thread] */
void fsd_name_cache_stop(struct fsd *fs);

/* As `recall` of struct wrep_host. */
bool fsd_name_cache_recall(unsigned slot, uint64_t name, bool is_urgent);
/* The daemon is about to create a name in the directory, unknown to the kernel. The kernel keeps nothing of that directory until
 * fsd_name_cache_resume(), which must follow in any case. False: it has not forgotten within a second. [a thread that may wait] */
bool fsd_name_cache_suspend(uint64_t dir_id);
void fsd_name_cache_resume(uint64_t dir_id);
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

/* A lookup is about to be answered with `inode`, or with nothing. These return whether the kernel may keep that. */
bool fsd_name_cache_found(struct fsd *fs, fuse_req_t req, const struct fsd_look *look,
			  const char *name, struct fsd_inode *inode);
bool fsd_name_cache_missed(struct fsd *fs, const struct fsd_look *look, const char *name);

/* May the kernel still find the inode by a name that another node has changed to this one? */
bool fsd_name_cache_has_other_name(const struct fsd_inode *inode, fuse_ino_t parent,
				   const char *name);

/* A lookup of an application has arrived. */
void fsd_name_cache_asked(fuse_ino_t parent, const char *name, pid_t tid);
/* It is about to be answered. */
void fsd_name_cache_lookup_ends(fuse_ino_t parent, const char *name, pid_t tid, bool is_recheck);

/* A request is about to make this name. True: the kernel would report it as missing while other nodes show it. The answer ESTALE
 * ends that. */
bool fsd_name_cache_hides(fuse_ino_t parent, const char *name);
/* That request, unless it is a rename, is about to be answered with `result`. */
void fsd_name_cache_creation_ends(fuse_ino_t parent, const char *name, int result);

/* An attempt to remove or rename the name has begun (own_change.h). 0: the kernel does not keep the name; -ESTALE: it does, and that
 * answer ends it; -EAGAIN: it may, and needs a recheck (recheck.h). `tid` is the caller, or 0 if it is unseen. */
int fsd_name_cache_withdraws(fuse_ino_t parent, const char *name, pid_t tid);
/* The thread of a recheck has returned from its lookups so far. True: the kernel does not keep the name. */
bool fsd_name_cache_rechecked(fuse_ino_t parent, const char *name, pid_t tid);
/* May a change of the name have had its one ESTALE already? */
bool fsd_name_cache_awaits_retry(fuse_ino_t parent, const char *name);
/* If the name was kept, paths through `parent` are to wait until the kernel has finished its rename, or until `until_ms`. */
void fsd_name_cache_pause(fuse_ino_t parent, const char *name, uint64_t until_ms);
void fsd_name_cache_unpause(fuse_ino_t parent);
/* Does that still hold for a GETATTR? Both times are those of rlog_clock_ms(). */
bool fsd_name_cache_is_paused(fuse_ino_t directory, uint64_t arrived_ms);
/* The attempt is about to end. */
void fsd_name_cache_changed(struct fsd *fs, fuse_ino_t parent);
/* The removal or rename is about to get `result`. After -ESTALE, the name is not kept until the call has been repeated. */
void fsd_name_cache_change_ends(fuse_ino_t parent, const char *name, pid_t tid, int result);
/* Another request that changes this name is about to be answered with `result`. */
void fsd_name_cache_answers(fuse_ino_t parent, const char *name, int result);

/* The daemon may have created a side file, unknown to the kernel. */
void fsd_name_cache_created(struct fsd *fs, const char *path);
/* SQLite's lookups of side files have to reach the daemon unless their name belongs to a database. The name has changed unknown to
 * the kernel; the kernel is about to remove it; or the kernel is about to be told that it leads to `inode`. */
void fsd_name_cache_replaced(uint64_t dir_id, const char *name);
void fsd_name_cache_removes(struct fsd *fs, fuse_ino_t parent, const char *name);
void fsd_name_cache_leads_to(struct fsd *fs, fuse_ino_t parent, const char *name,
			     const struct fsd_inode *inode);

/* ---- attributes --------------------------------------------------------------------------------- */

enum fsd_cover {
	FSD_NOT_KEPT, /* a path has led to the file by a lookup */
	FSD_COVERED,  /* no other node changes the file without a recall */
	FSD_IN_DOUBT, /* a path may have led to it by a recalled name, so the request has to catch up */
};
enum fsd_cover fsd_name_cache_cover(const struct fsd_inode *inode);
/* A request on a file in doubt is about to catch up. If this returns true, it calls the next one afterwards. */
bool fsd_name_cache_doubt_may_end(struct fsd_inode *inode);
void fsd_name_cache_doubt_ends(struct fsd_inode *inode);

/* The kernel asks for a directory's attributes before it uses a name in it, unless it keeps them. True: that request may have to wait. */
bool fsd_name_cache_is_barred(fuse_ino_t directory);
/* The limit of that wait: half an election timeout. */
unsigned fsd_name_cache_hold_ms(const struct fsd *fs);
/* True: the GETATTR `pend` of a directory waits, and is resumed through fs->caught_up. Takes `pend` in any case. */
bool fsd_name_cache_holds(struct fsd_pend *pend);
/* May the kernel keep the attributes that a request has read after this look? */
bool fsd_name_cache_attributes(const struct fsd_look *look);

/* ---- listings ----------------------------------------------------------------------------------- */

/* A directory is being opened. Sets the flags for the kernel's cache. Returns the handle's generation, or 0 if it does not use
 * the cache. */
uint32_t fsd_name_cache_listing_opens(fuse_ino_t directory, struct fuse_file_info *fi);
void fsd_name_cache_listing_closes(fuse_ino_t directory, uint32_t generation);
/* A handle is about to get names. `suits`: these are all names, and only requests of the kernel or recalls can change them. */
void fsd_name_cache_listed(const struct fsd_look *look, uint32_t generation, bool suits);
/* A handle is about to be told that there are no more names, which completes the kernel's cache. False: drop that first. */
bool fsd_name_cache_listing_may_end(fuse_ino_t directory, uint32_t generation);

#endif
