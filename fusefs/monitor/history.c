/* The commit history of /history, as docs/reference/formats.md describes it. */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include "delays.h"
#include "guarded.h"
#include "lock_holders.h"
#include "monitor/internal.h"

struct sample {
	float rate, mean_ms, p99_ms; /* the latter two below 0: nothing was submitted */
	uint64_t lock_wait_ms;
};

struct fsd_history {
	struct fsd *fs;

	/* as of the last look: the thread's own */
	uint64_t at_ns, committed, sum_ns;
	uint64_t counts[RLOG_DELAYS + 1];

	pthread_mutex_t lock;
	uint64_t last GUARDED_BY(lock); /* number; the first has 1 */
	struct sample all[FSD_HISTORY_SAMPLES] GUARDED_BY(lock);
};

struct fsd_history *fsd_history_new(struct fsd *fs)
{
	struct fsd_history *h = calloc(1, sizeof(*h));

	if (!h)
		return NULL;
	h->fs = fs;
	pthread_mutex_init(&h->lock, NULL);
	return h;
}

/* 99 of 100 took no longer: somewhere between two limits, as Prometheus has it, too. */
static float p99_of(const uint64_t counts[RLOG_DELAYS + 1], uint64_t total)
{
	const double rank = (double)total * 0.99;
	double below = 0;

	for (unsigned i = 0; i < RLOG_DELAYS; i++) {
		const double low = i ? (double)rlog_delay_limits_us[i - 1] : 0;
		const double high = (double)rlog_delay_limits_us[i];

		if (counts[i] && below + (double)counts[i] >= rank)
			return (float)((low + (high - low) * (rank - below) / (double)counts[i]) /
				       1e3);
		below += (double)counts[i];
	}
	return (float)((double)rlog_delay_limits_us[RLOG_DELAYS - 1] / 1e3);
}

void fsd_history_look(struct fsd_history *h, uint64_t committed)
{
	const struct rlog_delays *delays = wrep_commit_delays(h->fs->wrep);
	const uint64_t at_ns = rlog_clock_ns(), sum_ns = atomic_load(&delays->sum_ns);
	uint64_t counts[RLOG_DELAYS + 1], total = 0;
	const bool is_first = !h->at_ns;
	struct sample now = {.mean_ms = -1, .p99_ms = -1};

	for (unsigned i = 0; i <= RLOG_DELAYS; i++) {
		const uint64_t count = atomic_load(&delays->counts[i]);

		counts[i] = count - h->counts[i];
		total += counts[i];
		h->counts[i] = count;
	}
	if (committed > h->committed && h->committed)
		now.rate = (float)((double)(committed - h->committed) * 1e9 /
				   (double)(at_ns - h->at_ns));
	if (total) {
		now.mean_ms = (float)((double)(sum_ns - h->sum_ns) / (double)total / 1e6);
		now.p99_ms = p99_of(counts, total);
	}
	now.lock_wait_ms = wrep_lock_waits_take_peak_ms(h->fs->wrep);
	h->at_ns = at_ns;
	h->committed = committed;
	h->sum_ns = sum_ns;
	if (is_first)
		return;
	pthread_mutex_lock(&h->lock);
	h->all[++h->last % FSD_HISTORY_SAMPLES] = now;
	pthread_mutex_unlock(&h->lock);
}

static void write_sample(FILE *out, const struct sample *s)
{
	if (s->mean_ms < 0)
		fprintf(out, "[%.1f,null,null]", (double)s->rate);
	else
		fprintf(out, "[%.1f,%.3f,%.3f]", (double)s->rate, (double)s->mean_ms,
			(double)s->p99_ms);
}

char *fsd_history_json(struct fsd_history *h, uint64_t after)
{
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);
	uint64_t number;

	if (!out)
		return NULL;
	pthread_mutex_lock(&h->lock);
	number = h->last > FSD_HISTORY_SAMPLES ? h->last - FSD_HISTORY_SAMPLES + 1 : 1;
	if (after >= number && after <= h->last) /* else it is another daemon's */
		number = after + 1;
	fprintf(out, "{\"seconds\":%d,\"last\":%" PRIu64 ",\"samples\":[", FSD_HISTORY_SECONDS,
		h->last);
	for (uint64_t n = number; n <= h->last; n++) {
		fputs(n > number ? "," : "", out);
		write_sample(out, &h->all[n % FSD_HISTORY_SAMPLES]);
	}
	fputs("],\"lock_waits_ms\":[", out);
	for (uint64_t n = number; n <= h->last; n++)
		fprintf(out, "%s%" PRIu64, n > number ? "," : "",
			h->all[n % FSD_HISTORY_SAMPLES].lock_wait_ms);
	fputs("]}\n", out);
	pthread_mutex_unlock(&h->lock);
	if (fclose(out)) {
		free(text);
		return NULL;
	}
	return text;
}
