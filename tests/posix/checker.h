/* Searches for an order of a history's calls that the model explains.
 *
 * This is the linearizability check of Wing and Gong, with Lowe's table of visited states. A call takes all its steps between
 * its beginning and its end. A call whose outcome is unknown takes them at any later time, or never.
 */
#ifndef TESTS_POSIX_CHECKER_H
#define TESTS_POSIX_CHECKER_H

#include "posix/history.h"

#define POSIX_STATES_MAX 1000000 /* a usual budget: a few seconds */

enum posix_verdict {
	VERDICT_EXPLAINED,
	VERDICT_UNEXPLAINED,
	VERDICT_GAVE_UP, /* this is no pass */
};

struct posix_result {
	enum posix_verdict verdict;
	unsigned states;      /* visited */
	unsigned differences; /* those that the order found relies on */
	unsigned stuck;	      /* if unexplained: the earliest call that no order gets past */
};

/* Gives up after visiting `budget` states in each of two orders. Aborts without memory. */
struct posix_result posix_check(const struct posix_history *h, unsigned budget);

/* Prints a history that posix_check() has not explained. It leaves out the calls that neither changed anything nor are part of
 * the contradiction. "!" marks the call that no order gets past. */
void posix_report(const struct posix_history *h, FILE *out);

#endif
