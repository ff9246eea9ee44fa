/* A POSIX directory tree, as Linux implements it, with the differences of differences.h.
 *
 * A call is a few atomic steps. Linux resolves a path before it locks anything, so each lookup is a step of its own, and so is
 * what a call then does to the file that it has found. A change of names is one step, together with its last lookups.
 *
 * A step can have several possible effects. The caller tries them one by one: see struct posix_choices.
 */
#ifndef TESTS_POSIX_MODEL_H
#define TESTS_POSIX_MODEL_H

#include "posix/history.h"

#define MODEL_INODES 64
#define MODEL_VERSIONS 128
#define MODEL_FILES 48
#define MODEL_CHOICES 12

/* What follows from the history alone about one call. Index 0 of each table of the state means "none". */
struct posix_role {
	bool is_left_out; /* it has no effect, and its result proves nothing */
	bool is_unknown;  /* it may succeed at any time after its beginning, or never */
	bool is_doubtful; /* it or its descriptor failed before its change was synced, or its lock released */
	uint8_t inode, version, undo, redo, file; /* the entries of the state that it may fill */
};

struct posix_script {
	const struct posix_history *history;
	struct posix_role roles[POSIX_CALLS_MAX];
	uint16_t actors_on[POSIX_NODES_MAX]; /* a bit for each */
};

/* A file or directory with its first name. A hard link is an entry that has only a type, a name and `link_to`. */
struct posix_inode {
	uint8_t type; /* as d_type */
	uint8_t link_to;
	uint8_t name_count;
	uint8_t parent;
	char name;	 /* the first letter; 0 once it is removed */
	uint8_t only_on; /* 1 + the only node that knows of it; or 0 */
	uint16_t mode;
	/* Before the last change of its name, and of its mode; and the calls that made these. */
	uint8_t former_parent, moved_by, chmod_by;
	char former_name;
	uint16_t former_mode;
	/* A mode that goes with the content; 1 + its call; 1 + the node that shows it, or 0 after the content's loss. */
	uint16_t kept_mode;
	uint8_t kept_by, kept_on;
	char link;
	uint8_t newest, committed; /* versions */
	uint8_t shared_age;	   /* of the version that was committed at its removal */
	bool may_be_database;	   /* by its first name, or by its content */
	bool has_held_database;
	bool is_overwritten; /* a mapping may still write an old page over it */
	uint8_t changed_on;  /* a bit for each node that has written it */
	uint8_t stored_on;   /* the same for stores into a mapping */
	/* The locks of descriptors whose close has failed after a store, and the last such call. */
	uint8_t unseen_lock, unseen_close;
	uint16_t read_by;   /* a bit for each actor that has opened it read-only */
	uint16_t missed_by; /* for each of these that may lack a change by another node */
	uint16_t names;	    /* every name that it has had */
};

/* The content of a file after one change. */
struct posix_version {
	struct posix_content content;
	uint8_t previous, age; /* the empty file of a creation is version 0, of age 0 */
	uint8_t node, call;
	uint8_t offset;	     /* 1 + the one byte that was written; or 0 */
	bool is_unspecified; /* `content` is void */
	bool is_loss;	     /* no call has made it */
};

/* An open file description. */
struct posix_file {
	uint8_t inode;
	uint8_t node;
	uint8_t oldest_age; /* of the versions that it may read */
	uint8_t written;    /* the version of its last write */
	uint8_t lock;	    /* LOCK_SH, LOCK_EX or 0 */
	bool has_created, has_dirty_page, was_refused, may_be_revoked;
};

enum posix_phase {
	PHASE_WALKING,
	PHASE_LINKING, /* link(2) has found its file, and walks to the new name */
	PHASE_ACTING,
	PHASE_COMMITTING, /* its own node shows its change, which the others get before it returns */
	PHASE_LINGERING,  /* it has returned, and may have one more effect */
	PHASE_DONE,
};

struct posix_progress {
	uint8_t phase;
	uint8_t walked; /* directories, of both paths */
	uint8_t at[2];	/* the inodes reached */
	uint8_t oldest_age, first_age;
};

/* All zeros at the beginning of a round. Equal states have equal bytes. */
struct posix_state {
	struct posix_inode inodes[MODEL_INODES];
	struct posix_version versions[MODEL_VERSIONS];
	struct posix_file files[MODEL_FILES];
	struct posix_progress progress[POSIX_CALLS_MAX + 1];
};

/* One way through a step. All zeros is the first. */
struct posix_choices {
	unsigned count;
	uint8_t taken[MODEL_CHOICES], of[MODEL_CHOICES];
	unsigned differences; /* those that this way has relied on */
};

/* Fills `script`, which refers to `history`. Returns false if the history is too long for the state. */
bool posix_script_make(struct posix_script *script, const struct posix_history *history);

/* Takes the next step of a call. Returns false, and leaves `state` spoiled, if that contradicts the call's result. */
bool posix_model_step(const struct posix_script *script, unsigned call, struct posix_state *state,
		      struct posix_choices *choices);

/* Advances to the next way through the step that was just taken. Returns false after the last. */
bool posix_choices_next(struct posix_choices *choices);

#endif
