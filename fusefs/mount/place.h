/* Where the mount is seen: at the mount point, after it was prepared aside. */
#ifndef FUSEFS_PLACE_H
#define FUSEFS_PLACE_H

#include "mount/mount.h"

struct fsd_place;

/* NULL: out of memory. */
struct fsd_place *fsd_place_new(void);

/* At the mount point is the dead mount of a daemon that was killed: take its place. Before
 * fsd_place_mount(). [main thread] */
void fsd_place_replaces_dead(struct fsd_place *p);
bool fsd_place_is_dead(const struct fsd_place *p);

/* Prepares the mount while it is at the path `aside`, where no application looks. 0, or -errno with a line. */
typedef int fsd_fill_fn(void *arg, const char *aside);

/* Mount the session, serve, and open the clone. 0, or -errno with one line: then nothing is to be seen, and the
 * session is to be stopped. [main thread] */
int fsd_place_mount(struct fsd *fs, fsd_fill_fn *fill, void *arg, char errmsg[FSD_ERRMSG_SIZE]);

/* A successor finds the mount in its place, and has its own guard watch it, before its session starts: base/carry.h. [main thread] */
void fsd_place_carry(const struct fsd *fs);
void fsd_place_inherit(struct fsd *fs);

/* The minor number of the file system's device (its major is 0), which is its FUSE connection's number. */
unsigned fsd_place_device(const struct fsd_place *p);

/* A descriptor which poll(2) knows for POLLPRI when the machine's mounts have changed; -errno. It stays open.
 * [main thread] */
int fsd_place_watch(struct fsd_place *p);

/* Is the mount that users see still there? */
bool fsd_place_is_visible(const struct fsd *fs);
/* The opposite, for any thread. It costs one system call while the mount is in its place. */
bool fsd_place_is_detached(const struct fsd *fs);

/* The machine's mounts have changed: tell walrepl whether ours is read-only now. Returns what
 * fsd_place_is_visible() would. [main thread] */
bool fsd_place_look(struct fsd *fs);

/* Take the visible mount away; files that are open stay usable. */
void fsd_place_detach(struct fsd *fs);

#endif
