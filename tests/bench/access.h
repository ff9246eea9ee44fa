/* How the measuring client reaches what it measures: one of these for SQLite on any path, and one for each peer.
 *
 * Every function ends the process with a message when it fails: a figure without its error is worth nothing.
 */
#ifndef BENCH_ACCESS_H
#define BENCH_ACCESS_H

#include <stdbool.h>
#include <stdint.h>

enum work_kind {
	WORK_COMMIT,
	WORK_SELECT,
	WORK_SCAN,
	WORK_UPDATE,
	WORK_VISIT, /* open, select, close */
	/* Of regular files: */
	WORK_STAT,
	WORK_MISSING,
	WORK_READ,
	WORK_LIST,
};

#define VALUE_BYTES 100 /* random, in every row */

struct work {
	enum work_kind kind;
	int rows;      /* of a transaction; for selects, how many a peer gets */
	int databases; /* client i uses database i modulo this */
	const char *file;
	const char *journal;
	const char *synchronous;
	const char *begin; /* of an update: IMMEDIATE or DEFERRED */
	bool text;	   /* rows hold words instead of random bytes */
};

struct access {
	const char *kind; /* as in NAME=KIND:WHERE */
	/* Make the database of that number, and set its counter to 0 for updates. In a process that ends afterwards. */
	void (*prepare)(const char *where, const struct work *work, int database);
	void *(*open)(const char *where, const struct work *work, int database);
	/* One operation. */
	void (*run)(void *session);
	/* The value that updates raise. */
	int64_t (*counter)(void *session);
	void (*close)(void *session);
};

extern const struct access access_sqlite, access_files, access_etcd;
extern const struct access access_dqlite, access_dqlite_confirmed;

uint64_t next_random(void);
void fill_random(unsigned char value[VALUE_BYTES]);
void fill_text(unsigned char value[VALUE_BYTES]);
/* The current operation ended with SQLITE_BUSY. It counts as refused, and has no latency. */
void note_refusal(void);
/* Sleeps after that many conflicts in a row, as long as SQLite's busy handler does. */
void back_off(unsigned conflicts);
void fail(const char *what, const char *why) __attribute__((noreturn));
void *allocate(uint64_t bytes); /* zeroed */

/* A TCP connection to HOST:PORT; whole reads and writes on it. */
int dial(const char *address);
void send_all(int fd, const void *data, uint64_t bytes);
void receive_all(int fd, void *data, uint64_t bytes);

#endif
