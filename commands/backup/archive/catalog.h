/* What the names in an archive tell. The rules for lines, times, restores and expiry work on a catalog, and do no I/O. */
#ifndef COMMANDS_BACKUP_ARCHIVE_CATALOG_H
#define COMMANDS_BACKUP_ARCHIVE_CATALOG_H

#include "backup/archive/archive.h"

/* Zeros are an empty catalog. Sort it after additions, before any other use. */
struct fsd_catalog {
	struct fsd_archived *files; /* by their last entries */
	struct fsd_stamp *stamps;   /* by kind, index and serial */
	size_t file_count, stamp_count, stamp_room;
};

/* Add a name, a stamp, or all names of a directory to the catalog. 0 or -errno. A name that does not belong to an archive is
 * ignored. */
int fsd_catalog_add(struct fsd_catalog *c, const char *name);
int fsd_catalog_add_stamp(struct fsd_catalog *c, const struct fsd_stamp *stamp);
int fsd_catalog_add_directory(struct fsd_catalog *c, int dir_fd);
/* Sorts the catalog, and drops repeated names. */
void fsd_catalog_sort(struct fsd_catalog *c);
/* Forgets all names of one line. */
void fsd_catalog_drop(struct fsd_catalog *c, uint32_t cluster);
void fsd_catalog_clear(struct fsd_catalog *c);

/* Each returns a member of the catalog, or NULL: the part of the log that holds entry `index`; the newest base that is complete
 * at that entry or earlier; and the last stamp of a kind. */
const struct fsd_archived *fsd_catalog_part(const struct fsd_catalog *c, uint32_t cluster,
					    uint64_t index);
const struct fsd_archived *fsd_catalog_base(const struct fsd_catalog *c, uint32_t cluster,
					    uint64_t index);
const struct fsd_stamp *fsd_catalog_stamp(const struct fsd_catalog *c, uint32_t cluster,
					  enum fsd_stamp_kind kind);

/* The last entry that the parts of the log reach from entry `index` without a gap; at least `index`. */
uint64_t fsd_catalog_reach(const struct fsd_catalog *c, uint32_t cluster, uint64_t index);
/* As fsd_catalog_base(), among the bases that have the entries which complete them. */
const struct fsd_archived *fsd_catalog_whole_base(const struct fsd_catalog *c, uint32_t cluster,
						  uint64_t index);

/* Does the log lead from the newest whole base up to entry `index`, or further? */
bool fsd_catalog_restores(const struct fsd_catalog *c, uint32_t cluster, uint64_t index);
/* Does the absence of the file `lost` leave a hole? It does if the file is a part of the log that follows a base of the catalog,
 * and no other parts have its entries. */
bool fsd_catalog_misses(const struct fsd_catalog *c, const struct fsd_archived *lost);
/* For the directory of an archiver that uploads: the entry after which the next upload must continue the log. That is the end of the
 * last uploaded part, or the index of the newest base if that is later. 0: there is neither. */
uint64_t fsd_catalog_upload_position(const struct fsd_catalog *spool, uint32_t cluster);

#endif
