#include "client/progress.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>
#include "raftlog.h"

#define BAR_MS 200
#define LINE_MS 5000
#define BAR 20 /* characters; the whole line fits 80 columns */
#define ERASE "\r\033[K"

void fsd_progress_init(struct fsd_progress *p, bool is_requested)
{
	static char buffer[BUFSIZ];

	if (!p)
		return;
	*p = (struct fsd_progress){.is_terminal = isatty(STDERR_FILENO)};
	p->shows = p->is_terminal || is_requested;
	if (p->is_terminal)
		setvbuf(stderr, buffer, _IOLBF, sizeof(buffer));
}

void fsd_progress_set(struct fsd_progress *p, const char *doing, const char *unit, uint64_t done,
		      uint64_t total)
{
	if (!p)
		return;
	if (doing != p->doing)
		p->shown_ms = 0;
	p->doing = doing;
	p->unit = unit;
	p->total = total;
	p->passed = done;
	fsd_progress_show(p, 0);
}

void fsd_progress_begin(struct fsd_progress *p, const char *doing, uint64_t total, const char *unit)
{
	fsd_progress_set(p, doing, unit, 0, total);
}

void fsd_progress_defer(struct fsd_progress *p, const char *doing)
{
	if (!p)
		return;
	p->doing = doing;
	p->shown_ms = rlog_clock_ms();
}

void fsd_progress_clear(const struct fsd_progress *p)
{
	if (p && p->is_terminal)
		fflush(stderr);
}

static void print(const struct fsd_progress *p, uint64_t done)
{
	const double share = p->total ? (double)done / (double)p->total : 1;
	const int filled = (int)(share * BAR), shift = p->unit || p->total < 1024 ? 0 : p->total >> 23 ? 20 : 10;
	const char *unit = p->unit ? p->unit : shift == 20 ? "MiB" : shift ? "KiB" : "bytes";

	if (p->doing)
		fprintf(stderr, "%s: ", p->doing);
	if (p->is_terminal)
		fprintf(stderr, "[%.*s%*s] ", filled, "####################", BAR - filled, "");
	fprintf(stderr, "%" PRIu64 " of %" PRIu64 " %s, %d%%", done >> shift, p->total >> shift,
		unit, (int)(share * 100));
	if (!p->is_terminal) {
		fputc('\n', stderr);
		return;
	}
	fflush(stderr);
	fputs(ERASE, stderr); /* stays in the buffer until the next bar, line or flush */
}

void fsd_progress_show(struct fsd_progress *p, uint64_t more)
{
	const uint64_t now_ms = p && p->shows ? rlog_clock_ms() : 0;

	if (!p || !p->shows ||
	    (p->shown_ms && now_ms - p->shown_ms < (p->is_terminal ? BAR_MS : LINE_MS)))
		return;
	p->shown_ms = now_ms;
	/* Files may grow while they are copied. */
	print(p, p->passed + more < p->total ? p->passed + more : p->total);
}
