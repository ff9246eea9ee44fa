/* SQLite connections, and the transactions that feed the history.
 *
 * Each database has the same schema. `PRAGMA user_version` is the id of the generation's first version, and table `head` has
 * the id of the current one. Table `item` has the rows of that version. The bytes of a row follow from its writer and its key, so a
 * reader can check every byte.
 */
#ifndef TESTS_SIM_CLIENTS_SQL_H
#define TESTS_SIM_CLIENTS_SQL_H

#include "clients/history.h"
#include "clients/workloads.h"

enum journal_mode {
	JOURNAL_WAL,
	JOURNAL_DELETE,
	JOURNAL_TRUNCATE,
	JOURNAL_PERSIST,
	JOURNAL_MEMORY,
	JOURNAL_OFF,
	JOURNAL_MODES,
};

/* A copy into a file that may have been empty. */
struct filling {
	struct filling *older;
	const struct sim_node *node;
	const struct generation *generation;
	struct copy_span span;
};

/* Has a fault kept the copier from ending or undoing its copy, and is the beginning of its copy committed? That part stays, as on a local disk. */
bool filling_is_abandoned(const struct filling *f);

struct database {
	struct timeline timeline;
	unsigned modes; /* a bit for each enum journal_mode that its applications use */
	bool is_replaced;
	bool is_imported; /* with a side file */
	unsigned page_bytes, auto_vacuum;
	uint32_t row_bytes_max;
	/* On each node, the connections that were opened before this moment may be stale: see note_revocation(). */
	uint64_t unspoiled_at[SIM_NODES_MAX];
	struct filling *last_filling;
};

struct connection {
	/* Set before connection_open(). */
	struct database *databases[2]; /* the second one is attached; or NULL */
	enum journal_mode mode;
	unsigned synchronous; /* as in the PRAGMA */
	bool is_exclusive, only_reads, creates;
	unsigned busy_timeout_ms;
	uint64_t linger_ns; /* a transaction may stay open for so long */

	struct sqlite3 *db;
	bool is_read_only;    /* opened with SQLITE_OPEN_READONLY */
	uint64_t opened_at;   /* by history_now() */
	bool has_met_copy;    /* SQLite's cache may have pages of an unfinished copy */
	uint64_t returned_at; /* of its previous call of SQLite */
	/* The results of the last transaction, in the first database; or NULL. */
	struct version *seen, *written;
	struct version *committed[2]; /* its last commit to each database; or NULL */
	bool has_lost_pragma; /* entering WAL mode has failed on an empty database, and it has seen no content since */
	bool may_seem_outdated; /* during a ROLLBACK TO; see change_and_undo() */
};

/* The next functions return an SQLite result code. An error that no fault explains is a finding, such as SQLITE_CORRUPT. */

/* SQLITE_EMPTY: there is no such name. Call connection_close() in any case. */
int connection_open(struct connection *c);
void connection_close(struct connection *c);

/* A read transaction; `is_thorough` adds `PRAGMA integrity_check`. SQLITE_EMPTY: a database has no tables. */
int connection_read(struct connection *c, bool is_thorough);
/* A write transaction, which is sometimes rolled back on purpose. SQLITE_EMPTY as above. */
int connection_write(struct connection *c);
/* Creates the tables in an empty database, as a new generation. */
int connection_create(struct connection *c);
/* A checkpoint, a VACUUM or another statement that changes no row. */
int connection_maintain(struct connection *c);

/* Reads the file that the acknowledged `removal` has renamed, and sets `*out` to its version. SQLITE_EMPTY: there is no such name. */
int database_read_renamed(struct database *d, const struct generation *removal,
			  const struct version **out);

/* The file of a new database, in memory, as the first version of `g`. With NULL it belongs to no history. */
struct bytes database_image(const struct database *d, struct generation *g, bool is_wal);

#endif
