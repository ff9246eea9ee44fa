/* Progress of a long command on stderr: a bar on a terminal, or else on request a line every few seconds.
 *
 * Every function accepts NULL, and then does nothing. Only one thread may use a struct.
 */
#ifndef FUSEFS_PROGRESS_H
#define FUSEFS_PROGRESS_H

#include <stdbool.h>
#include <stdint.h>

struct fsd_progress {
	uint64_t total, passed; /* of the current phase; callers may add to them */
	bool shows;		/* anything is printed */

	/* private */
	bool is_terminal;
	const char *doing, *unit;
	uint64_t shown_ms;
};

/* With `is_requested` (--progress), lines are printed where stderr is no terminal. On a terminal this makes stderr
 * line-buffered, so that any line on stderr erases the bar first. */
void fsd_progress_init(struct fsd_progress *p, bool is_requested);

/* Starts a phase, such as "checking", of `total` units, and shows it. `unit` is a plural, or NULL for bytes. Both strings must
 * outlive the phase. */
void fsd_progress_begin(struct fsd_progress *p, const char *doing, uint64_t total,
			const char *unit);

/* Names the phase of a caller that sets `total` itself. A phase that ends before the next output is due prints nothing. */
void fsd_progress_defer(struct fsd_progress *p, const char *doing);

/* `passed` and `more` units are done. Cheap: it prints only a few times a second. */
void fsd_progress_show(struct fsd_progress *p, uint64_t more);

/* Shows a state that the caller has polled, in place of begin and show. */
void fsd_progress_set(struct fsd_progress *p, const char *doing, const char *unit, uint64_t done,
		      uint64_t total);

/* Erases the bar. Call it before writing to stdout, and at the end. */
void fsd_progress_clear(const struct fsd_progress *p);

#endif
