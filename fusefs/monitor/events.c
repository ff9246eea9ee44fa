#include "monitor/events.h"

#include <assert.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include "base/log.h"
#include "base/values.h"
#include "guarded.h"
#include "raftlog.h"

struct told {
	struct timespec at;
	const char *kind;
	uint64_t node;
	char *database, *text; /* as they are */
};

struct fsd_events {
	pthread_mutex_t lock;
	uint64_t begin;			 /* number of the first of this daemon; constant */
	uint64_t first GUARDED_BY(lock); /* of the oldest that is there */
	uint64_t next GUARDED_BY(lock);
	struct told all[FSD_EVENTS_MAX] GUARDED_BY(
		lock); /* that of number N at N modulo their count */
};

/* Nobody else knows it yet. */
UNCHECKED static void init_numbers(struct fsd_events *e)
{
	/* Above all of the daemon before this one, unless that told a thousand a second. */
	e->begin = e->first = e->next = rlog_clock_read_ns(CLOCK_REALTIME) / RLOG_NS_PER_MS;
}

struct fsd_events *fsd_events_new(void)
{
	struct fsd_events *e = calloc(1, sizeof(*e));

	if (!e)
		return NULL;
	pthread_mutex_init(&e->lock, NULL);
	init_numbers(e);
	return e;
}

void fsd_events_add(struct fsd_events *e, const struct fsd_event *event, const char *format, ...)
{
	struct told told = {.kind = event->kind, .node = event->node}, *place;
	char text[FSD_ERRMSG_SIZE];
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	told.text = strdup(text);
	told.database = event->database ? strdup(event->database) : NULL;
	clock_gettime(CLOCK_REALTIME, &told.at);
	pthread_mutex_lock(&e->lock);
	assert(e->begin <= e->first && e->next - e->first <= FSD_EVENTS_MAX);
	place = &e->all[e->next % FSD_EVENTS_MAX];
	if (e->next - e->first == FSD_EVENTS_MAX)
		e->first++;
	e->next++;
	free(place->text);
	free(place->database);
	*place = told;
	pthread_mutex_unlock(&e->lock);
}

static json_t *told_json(const struct told *t, uint64_t number)
{
	char seconds[32], at[48];
	struct tm tm;

	gmtime_r(&t->at.tv_sec, &tm);
	strftime(seconds, sizeof(seconds), "%Y-%m-%dT%H:%M:%S", &tm);
	snprintf(at, sizeof(at), "%s.%03ldZ", seconds, t->at.tv_nsec / 1000000);
	return json_pack("{s:o, s:s, s:s, s:o, s:o, s:o}", "number", fsd_number_json(number),
			 "time", at, "kind", t->kind, "node",
			 t->node ? fsd_hex_json(8, t->node) : json_null(), "database",
			 t->database ? fsd_bytes_json(t->database) : json_null(), "text",
			 fsd_bytes_json(t->text ? t->text : "out of memory"));
}

json_t *fsd_events_json(struct fsd_events *e, uint64_t after)
{
	json_t *list = json_array();
	uint64_t number, missed, last;

	pthread_mutex_lock(&e->lock);
	if (after + 1 < e->begin || after >= e->next) /* of another daemon, or 0 */
		after = e->begin - 1;
	missed = after + 1 < e->first ? e->first - after - 1 : 0;
	number = after + 1 + missed;
	for (; number < e->next; number++)
		json_array_append_new(list, told_json(&e->all[number % FSD_EVENTS_MAX], number));
	last = e->next - 1;
	pthread_mutex_unlock(&e->lock);
	return json_pack("{s:o, s:o, s:o}", "events", list, "last", fsd_number_json(last), "missed",
			 fsd_number_json(missed));
}

uint64_t fsd_events_last(struct fsd_events *e)
{
	uint64_t last;

	pthread_mutex_lock(&e->lock);
	last = e->next - 1;
	pthread_mutex_unlock(&e->lock);
	return last;
}
