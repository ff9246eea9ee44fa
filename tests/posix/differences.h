/* The only ways in which the model lets a mount differ from a local disk.
 *
 * docs/reference/differences.md has one section for each, under the same title and in the same order.
 */
#ifndef TESTS_POSIX_DIFFERENCES_H
#define TESTS_POSIX_DIFFERENCES_H

#define POSIX_DIFFERENCES(X)                                                          \
	X(CLOSE_TO_OPEN, "Content is consistent from close to open")                  \
	X(KEPT_MODE, "The attributes of a new file go with its content")              \
	X(WAITING_WRITE, "A read beside a waiting write can be inexact")              \
	X(REMOVED_FILE, "Each node has its own copy of a removed file")               \
	X(CHANGE_UNDER_WAY, "A change under way can show on one node before another") \
	X(OVERTAKEN_OPEN, "A call can be overtaken by changes of its name")           \
	X(WHOLE_PAGES, "A mapping writes whole pages")                                \
	X(BUSY_DATABASE, "An open database cannot be renamed or overwritten")         \
	X(REVOKED_DATABASE, "Handles of a database can be revoked")                   \
	X(WHOLE_DATABASES, "A database accepts only whole copies")                    \
	X(DATABASE_SIZE, "The size of a closed database can lag")                     \
	X(DATABASE_FLOCK, "flock on a database holds within one node")                \
	X(CHANGED_SINCE_READ, "A file that changed since it was read is not removed") \
	X(STALE_NODE, "A stale node answers with old data")                           \
	X(LATE_CREATION, "A new file can appear at its first write")                  \
	X(UNKNOWN_OUTCOME, "A call that meets a fault has an unknown outcome")        \
	X(LOST_WRITES, "A fault can lose writes that were not synced")                \
	X(LOST_LOCK, "A fault can end a lock")

enum posix_difference {
#define X(name, title) DIFFERENCE_##name,
	POSIX_DIFFERENCES(X)
#undef X
		DIFFERENCE_COUNT
};

/* Sets of differences. */
#define DIFFERENCE(name) (1U << DIFFERENCE_##name)
#define DIFFERENCES_ALL ((1U << DIFFERENCE_COUNT) - 1)
#define DIFFERENCES_OF_FAULTS                                                                \
	(DIFFERENCE(LATE_CREATION) | DIFFERENCE(UNKNOWN_OUTCOME) | DIFFERENCE(LOST_WRITES) | \
	 DIFFERENCE(LOST_LOCK))
#define DIFFERENCES_WITHOUT_FAULTS (DIFFERENCES_ALL & ~DIFFERENCES_OF_FAULTS)

#endif
