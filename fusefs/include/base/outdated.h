/* The versions of the application that must not start, as the cluster stores them (daemon/app/outdated.h).
 *
 * A proof (supervise/run/prover.h) spells its version twice. "version" never changes its spelling, because clusters store its hash. "release" names
 * images by their content, and adds the packages that own the directories. Both are *parts* with commas between, such as
 * "nginx 1.22, kanboard 1.2" or "web image 0123456789ab". An installed package, as "NAME VERSION", is a part too.
 *
 * A *list* is "UPGRADE" or "UPGRADE|REPLACED". Both halves are marks, newest first:
 *
 *   UPGRADE    16 hexadecimal digits and a blank    the hash of a whole "version"
 *   REPLACED   8 hexadecimal digits and a letter    by the letter, the hash of:
 *
 *     r, w   one of the application's own parts, replaced or withdrawn; it bans each machine that has it
 *     R, W   a *minor* part: any other package; it bans only once the schemas differ from the next S
 *     S      the databases' schemas before a command
 *     N      the ID of a node that has run the application; no older minor part bans that node
 *
 * All functions are pure. [any thread]
 */
#ifndef FUSEFS_BASE_OUTDATED_H
#define FUSEFS_BASE_OUTDATED_H

#include <jansson.h>
#include <stdint.h>

#define FSD_OUTDATED_MARK_LEN 17
#define FSD_UPGRADE_SIZE (32 * FSD_OUTDATED_MARK_LEN + 1)
#define FSD_REPLACED_MARK_LEN 9
#define FSD_REPLACED_SIZE (80 * FSD_REPLACED_MARK_LEN + 1)
#define FSD_OUTDATED_SIZE (FSD_UPGRADE_SIZE + FSD_REPLACED_SIZE) /* of a list */

/* What a machine without dpkg and rpm lacks, and how to upgrade the application there. */
#define FSD_UNCOMPARED \
	"the versions and configuration files of packages are not compared, and an old version may start on migrated data"
#define FSD_UNCOMPARED_REMEDY \
	"keep the application stopped with 'dqlitefs app stop' until all servers have the new version"

enum fsd_standing {
	FSD_PART_ALLOWED,
	FSD_PART_REPLACED,  /* by an upgrade */
	FSD_PART_WITHDRAWN, /* by a rollback */
};

enum fsd_version_kind { FSD_VERSION_OF_PACKAGES, FSD_VERSION_OF_IMAGES, FSD_VERSION_OF_PROGRAM };

/* Returns what a proof's "version" or "release" names. The parts "[SERVICE ]image HASH" and "program HASH" are stored formats. */
enum fsd_version_kind fsd_version_kind(const char *version);

/* The key under which two proofs can be compared: "release" if both have it, and otherwise "version". */
const char *fsd_versions_key(const json_t *a, const json_t *b);

/* Do two proofs name different versions? False if one names none, or if they are of different kinds of processor. */
bool fsd_versions_differ(const json_t *a, const json_t *b);

/* The parts of a proof's "release", without plug-ins and user IDs, as the keys of a new object. `proof` may be NULL. */
json_t *fsd_version_parts(const json_t *proof);

/* The UPGRADE mark of a version. Plug-ins, as in "app 1.0 + app-sqlite, user ID 7", do not count. Returns `out`. */
const char *fsd_outdated_mark(const char *version, char out[FSD_OUTDATED_MARK_LEN + 1]);

/* Has the half UPGRADE this version, which may be NULL? */
bool fsd_outdated_has(const char *list, const char *version);

/* Has the half UPGRADE any mark? Then some server may still have the old version. */
bool fsd_outdated_is_upgrading(const char *list);

/* Has the list any of the application's own versions, and not just minor parts? */
bool fsd_outdated_has_own(const char *list);

/* The half REPLACED of a list, borrowed. The following functions take that half. */
const char *fsd_outdated_replaced(const char *list);

enum fsd_standing fsd_replaced_standing(const char *replaced, const char *part);

/* The first key of the object `parts` that is not allowed, borrowed; or NULL. */
const char *fsd_replaced_find(const char *replaced, json_t *parts);

/* As fsd_replaced_find(), but not for minor parts. */
const char *fsd_replaced_find_own(const char *replaced, json_t *parts);

/* As fsd_replaced_find(), for a minor part that bans `node` while the databases have these `schemas`. NULL stands for changed ones. */
const char *fsd_replaced_find_ban(const char *replaced, json_t *parts, const char *node,
				  const uint32_t *schemas);

/* Add the marks S and N. */
void fsd_replaced_note_schemas(char replaced[FSD_REPLACED_SIZE], uint32_t schemas);
void fsd_replaced_note_run(char replaced[FSD_REPLACED_SIZE], const char *node);

/* Sets a part's standing. A full list drops its oldest mark; `is_minor` marks go first while they fill half of the list. */
void fsd_replaced_set(char replaced[FSD_REPLACED_SIZE], const char *part,
		      enum fsd_standing standing, bool is_minor);

/* If `part` is replaced and not minor, allows the minor parts that were replaced after it. A rollback to `part` returns to their data. */
void fsd_replaced_allow_minors_since(char replaced[FSD_REPLACED_SIZE], const char *part);

#endif
