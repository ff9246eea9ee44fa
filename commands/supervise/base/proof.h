/* The proof that a workload could start on this machine, and a fingerprint of what would start. A proof changes nothing.
 *
 * Each kind has its own `prove` (kind.h), and these are their tools. An int is 0, or -errno with a line in the workload's `error`.
 * Every user may read a fingerprint, so a checksum is short, and leaves out settings that are named like secrets. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_BASE_PROOF_H
#define COMMANDS_SUPERVISE_BASE_PROOF_H

#include "supervise/base/workload.h"

/* Begins as all zeros. Several workloads can add to one. */
struct fsd_fingerprint {
	char version[512]; /* "vnstat 2.10-2", "image 0123456789ab"; may be empty */
	char release[512]; /* as `version`, but images by content, and the directory's package */
	char id_map[32];   /* "UID.GID" of Docker's userns-remap, "none", or "" if not known */
	uint16_t checksum; /* of the settings, in any order */
	uint16_t nameless_checksum; /* the same without this machine's host name */
	bool lacks_packages;	    /* it covers a unit, on a machine without a package manager */
	bool is_version_only; /* the caller sets it: the proof skips the needs that a start might do without */
};

/* What a proof has come across, for the comparison with other machines: uses.h. */
struct fsd_mentions {
	const char **paths;  /* under /etc, which the workload names */
	json_t *packages;    /* an array of objects: configuration.c */
	const char **absent; /* paths and mount units that a unit names, and this machine lacks */
};

/* Adds a path to the workload's `mentions` if it is under /etc. */
void fsd_proof_mention(struct fsd_workload *w, const char *path);

/* Makes each number in `text` that could be a high port a key of `numbers`. */
void fsd_proof_note_numbers(const char *text, json_t *numbers);

void fsd_fingerprint_add_version(struct fsd_fingerprint *f, const char *format, ...)
	__attribute__((format(printf, 2, 3)));

/* Adds the words of a setting, such as "NAME=value", of some `part` of the workload. Punctuation and IPv4 addresses do not count. */
void fsd_fingerprint_add(struct fsd_fingerprint *f, const char *part, const char *setting);
/* As fsd_fingerprint_add(), for a string or an array of words. */
void fsd_fingerprint_add_json(struct fsd_fingerprint *f, const char *part, const json_t *value);

/* Is `path` at or below one of the absolute paths among `folders`? */
bool fsd_proof_is_within_any(const char *path, const char *const *folders);

/* Can a standby judge this path? Not if it is relative, replicated, or in a place for files that a start makes. */
bool fsd_proof_covers(const struct fsd_workload *w, const char *path);

/* Mentions the path, and fails if a standby can judge it and it is absent. `what` is a noun, such as "environment file". */
int fsd_proof_need_path(struct fsd_workload *w, const char *what, const char *path);

/* Fails if a standby can judge the program, and it is absent. A bare name is searched in PATH. */
int fsd_proof_need_program(struct fsd_workload *w, const char *what, const char *name);

/* A number that changes with a regular file; 0 if there is none. */
uint64_t fsd_proof_stamp(const char *path);

/* The workload's `answers` save expensive calls. This forgets them if `stamp` differs from that of the last call. */
void fsd_proof_expire(struct fsd_workload *w, uint64_t stamp);

/* Could the unit, container or project start on this machine? Each also adds its version and settings to `f`. */
int fsd_unit_prove(struct fsd_workload *w, struct fsd_fingerprint *f);
int fsd_container_prove(struct fsd_workload *w, struct fsd_fingerprint *f);
int fsd_compose_prove(struct fsd_workload *w, struct fsd_fingerprint *f);

/* Adds the paths of a `unit` to the `mentions`. `settings` has an array of values for each key of the unit's files. */
#define FSD_UNIT_PATH_PROPERTIES                                                              \
	"ReadWritePaths,ReadOnlyPaths,InaccessiblePaths,ExecPaths,NoExecPaths,LogsDirectory," \
	"ConfigurationDirectory,Environment,ExecStartPreEx,PermissionsStartOnly"
int fsd_unit_mention_paths(struct fsd_workload *w, const json_t *unit, json_t *settings);

/* Could the service of a Quadlet start? Its `generated` file repeats the settings of the container. Adds its image to `f`. */
int fsd_quadlet_prove(struct fsd_workload *w, const char *generated, struct fsd_fingerprint *f);

/* Adds the version of a service: that of the package of its unit's `file`, or else of its `program`. Fails if that package is
 * removed. */
int fsd_unit_prove_version(struct fsd_workload *w, const char *file, const char *program,
			   struct fsd_fingerprint *f);

/* Do the host's files and devices exist that a container gets? */
int fsd_container_prove_sources(struct fsd_workload *w, const json_t *container);

/* Could the engine publish the ports of a container, or the "ports" of a Compose service? It does not try whether they are free. */
int fsd_container_prove_ports(struct fsd_workload *w, const json_t *container);
int fsd_compose_prove_ports(struct fsd_workload *w, const json_t *ports);

/* Has the engine this "network" or "volume"? `id` may be its `name`. */
int fsd_container_prove_object(struct fsd_workload *w, const char *type, const char *id,
			       const char *name);

/* Adds to the version the host's IDs that Docker's userns-remap gives a container's root, if it is on. The replicated files keep
 * those numbers on every machine. */
void fsd_container_add_id_map(struct fsd_workload *w, struct fsd_fingerprint *f);

#endif
