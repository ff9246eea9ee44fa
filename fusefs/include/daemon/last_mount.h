/* The options of a node's last mount, which its data directory keeps so that the next mount can repeat them.
 *
 * A list of words is a JSON array of strings from fsd_bytes_json(), each a whole option such as "--mode=single". [main thread]
 */
#ifndef FUSEFS_DAEMON_LAST_MOUNT_H
#define FUSEFS_DAEMON_LAST_MOUNT_H

#include <jansson.h>
#include "base/identity.h"
#include "daemon/start.h"

#define FSD_LAST_MOUNT_FILE "last-mount" /* in the state directory */

/* The caller of fsd_last_mount_read() owns the words and the strings. */
struct fsd_last_mount {
	json_t *words;	  /* with the node's present address, if the command line gave one */
	char *directory;  /* where relative paths in the configuration file start */
	char *revoked;	  /* the value of DQLITEFS_REVOKED, or "" */
	bool was_service; /* systemd started it */
	enum fsd_starter starter; /* FSD_BY_OTHER in a record of release 0.9.0 or older */
	char *mountpoint;	  /* NULL in such a record */
};

/* Reads the record in the data directory `data`. False: there is none, or it is damaged. */
bool fsd_last_mount_read(const char *data, struct fsd_last_mount *out);
void fsd_last_mount_free(struct fsd_last_mount *last);

/* Replaces the record after a successful start. If the disk refuses the record, the previous one is removed, with a warning. */
void fsd_last_mount_save(const struct fsd *fs, const struct fsd_options *options);

/* Is the word the option `name`, which has no dashes? The second function removes all such words. */
bool fsd_word_sets(const char *word, const char *name);
void fsd_words_drop(json_t *words, const char *name);

/* Appends --listen, and --advertise if the node has one. */
void fsd_words_add_address(json_t *words, const struct fsd_identity *identity);

/* Appends `prefix` and `value` as one word. */
void fsd_words_add(json_t *words, const char *prefix, const char *value);

/* The words as text for a shell, each after a blank. The caller frees it. */
char *fsd_words_quoted(const json_t *words);

/* "dqlitefs mount MOUNTPOINT --data=DATA" as text for a shell. The caller frees it. */
char *fsd_mount_command(const char *mountpoint, const char *data);

#endif
