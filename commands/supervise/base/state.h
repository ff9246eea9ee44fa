/* Where does a workload keep data on this machine's disks? Looking changes nothing.
 *
 * A state is an object with a place for each resolved path:
 *
 *   path     the same path; it need not exist yet
 *   type     enum fsd_state_type
 *   name     what an operator calls it: a volume's name, SERVICE:TARGET for an anonymous volume, and otherwise the path
 *   user     who has it: "web at /data", "app.service"
 *   labels   of a volume that Compose would make, as NAME=VALUE
 *
 * It leaves out what holds no data (sockets, devices, tmpfs, /run) and what machines share (network file systems, and dqlitefs).
 * An int is 0, or -errno with a line in the workload's `error`. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_BASE_STATE_H
#define COMMANDS_SUPERVISE_BASE_STATE_H

#include "mount/mountinfo.h"
#include "supervise/base/workload.h"

/* The types of the file systems that machines share, separated by spaces. */
#define FSD_SHARED_FILE_SYSTEMS                                                \
	"autofs nfs nfs4 cifs smb3 ceph afs lustre gfs2 ocfs2 fuse.glusterfs " \
	"fuse.ceph-fuse fuse.sshfs fuse.rclone fuse.s3fs fuse.juicefs " FSD_FSTYPE

enum fsd_state_type {
	FSD_STATE_VOLUME,
	FSD_STATE_ANONYMOUS, /* a volume whose path differs on each machine */
	FSD_STATE_BIND,	     /* a directory of the host in a container */
	FSD_STATE_FILE,	     /* a single file of the host in a container */
	FSD_STATE_OF_UNIT,   /* StateDirectory= */
	FSD_STATE_DATABASE,  /* open for writing */
};

/* Adds the workload's places to `state`. An application may open a database only now and then, so the databases among the names
 * `earlier`, which may be NULL, count as long as they exist. */
int fsd_state_find(struct fsd_workload *w, const char *const *earlier, json_t *state);

enum fsd_state_type fsd_state_type_of(const json_t *place);

/* Does one of `choices`, which are paths and names, cover the place? */
bool fsd_state_is_among(const json_t *place, const char *const *choices);

/* The sorted names of the places that setup's record neither replicates nor leaves, as a new list. It is empty without a record,
 * and `earlier` again if the manager does not answer. */
const char **fsd_state_undecided(struct fsd_workload *w, const char *const *earlier);

/* ---- for the kinds ------------------------------------------------------------------------------ */

/* Adds a place unless it is there, and returns it, borrowed. NULL: it is one to leave out. `name` NULL: the path. */
json_t *fsd_state_add(json_t *state, enum fsd_state_type type, const char *path, const char *name,
		      const char *user);

/* Adds the writable mounts of `containers`, an array as `inspect` prints it. */
int fsd_state_add_mounts(struct fsd_workload *w, const json_t *containers, json_t *state);

int fsd_unit_places(struct fsd_workload *w, json_t *state);
int fsd_container_places(struct fsd_workload *w, json_t *state);
int fsd_compose_places(struct fsd_workload *w, json_t *state);

#endif
