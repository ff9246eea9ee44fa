/* The record of one round: which calls the programs made, when, and what they got.
 *
 * A round works in a directory of its own. Paths are relative to it, and no two names begin with the same letter.
 * A history holds no pointers, so it can lie in memory that several processes share.
 */
#ifndef TESTS_POSIX_HISTORY_H
#define TESTS_POSIX_HISTORY_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#define POSIX_CALLS_MAX 255
#define POSIX_NODES_MAX 7
#define POSIX_PATH_BYTES 40
#define POSIX_TEXT_MAX 13	  /* the longest content that the model follows byte by byte */
#define POSIX_DATABASE_BYTES 1024 /* of every database that a program writes */

/* In the flags of a CALL_FLOCK: it is made by fcntl(2), for the whole file, with F_OFD_SETLK or F_SETLK or their waiting forms. */
#define POSIX_OFD_LOCK 0x1000
#define POSIX_PROCESS_LOCK 0x2000

/* The comments name the fields of struct posix_call that are arguments, and after "->" the results. */
enum posix_verb {
	CALL_OPEN,  /* path, flags, mode; always with O_NOFOLLOW. With O_TMPFILE the path is "". */
	CALL_WRITE, /* file, tag, number: one byte at that offset; flags: RWF_DSYNC */
	CALL_COPY,  /* file, tag: a whole SQLite database, at offset 0 */
	CALL_STORE, /* file, tag: byte 0 of a shared mapping that lasts until the close */
	CALL_FTRUNCATE, /* file, number */
	CALL_FALLOCATE, /* file, number: the length from offset 0 */
	CALL_READ,	/* file -> content */
	CALL_FLOCK,	/* file, flags */
	CALL_FSYNC,	/* file */
	CALL_CLOSE,	/* file */
	CALL_CAT,	/* path -> content: open with O_NOFOLLOW, read, close */
	CALL_STAT,	/* path -> mode, content.size, other_names; does not follow a link */
	CALL_READLINK,	/* path -> tag */
	CALL_LIST,	/* path -> names; "" is the round's directory */
	CALL_CHMOD,	/* path, mode */
	CALL_TRUNCATE,	/* path, number */
	CALL_MKDIR,	/* path, mode */
	CALL_SYMLINK,	/* path, tag: the link dangles */
	CALL_UNLINK,	/* path */
	CALL_RMDIR,	/* path */
	CALL_RENAME,	/* path, target, flags */
	CALL_LINK,	/* path, target */
	CALL_LINKAT,	/* file, target: for a file that was opened with O_TMPFILE */
	CALL_VERBS
};

extern const char *const posix_verb_names[CALL_VERBS];

/* Up to POSIX_TEXT_MAX bytes stand for themselves. A database from CALL_COPY has its tag in bytes[0] and zeros after it.
 * Any other content has a hash there. */
struct posix_content {
	uint16_t size;
	char bytes[POSIX_TEXT_MAX + 1];
};

struct posix_call {
	enum posix_verb verb;
	unsigned node;	/* from 0 */
	unsigned actor; /* the process */
	/* Nanoseconds on a clock that all nodes share. `ended` is 0 if the call never returned. */
	uint64_t began, ended;
	int error;     /* 0 or an errno. A store that raised SIGBUS has EFAULT. */
	bool is_stale; /* `dqlitefs status` did not promise fresh reads on its node */
	bool is_quiet; /* all programs of the round had ended */

	char path[POSIX_PATH_BYTES], target[POSIX_PATH_BYTES];
	unsigned file; /* the index of the CALL_OPEN */
	int flags;
	unsigned mode, number;
	int other_names; /* st_nlink - 1; 0 for a directory */
	char tag;
	uint32_t names; /* a POSIX_NAME_BIT() for each entry */
	struct posix_content content;
};

#define POSIX_NAME_BIT(letter) (UINT32_C(1) << ((letter) - 'a'))
#define POSIX_STRANGE_NAME (UINT32_C(1) << 31) /* no program made it, or it is listed twice */

struct posix_history {
	unsigned count;
	unsigned differences; /* those that may explain it: see differences.h */
	bool has_bystanders;  /* other programs, such as a backup, may have opened its files */
	bool has_one_writer;  /* only the leader writes */
	struct posix_call calls[POSIX_CALLS_MAX];
};

/* Does the call act on a descriptor? */
bool posix_call_has_file(const struct posix_call *call);
/* Does it leave everything as it is, even if it succeeds? */
bool posix_call_only_looks(const struct posix_call *call);
/* Did it never return, or fail as calls do when a node, a disk or the network fails? */
bool posix_call_met_fault(const struct posix_call *call);

/* Prints one call and its result on one line. Times are milliseconds since `origin`. */
void posix_call_print(const struct posix_history *h, unsigned index, uint64_t origin, FILE *out);

#endif
