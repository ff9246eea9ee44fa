/* See checker.h. The search goes depth first, and remembers each state by a hash. A collision can only make it miss an order. */
#include "posix/checker.h"

#include <errno.h>
#include <limits.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>
#include "posix/model.h"

#define REPORT_STATES_MAX 50000 /* for each attempt to shorten a report */

/* A state, and how far the search has tried the steps that lead on from it. */
struct frame {
	struct posix_state state;
	uint64_t horizon; /* the earliest end of a call that has steps left */
	unsigned due;	  /* that call */
	unsigned tried;	  /* calls */
	unsigned differences;
	struct posix_choices choices;
};

struct search {
	const struct posix_script *script;
	struct frame *frames;
	size_t depth, room;
	uint64_t *visited; /* open addressing; 0 is a free slot */
	size_t slots;
	struct posix_result result;
	uint64_t farthest; /* horizon */
	bool has_ebusy;
	bool is_eager; /* it tries the calls in the order of their beginnings, and not the due one first */
};

static void *must(void *memory)
{
	if (!memory)
		abort();
	return memory;
}

static bool add_hash(uint64_t *table, size_t slots, uint64_t hash)
{
	size_t i = hash & (slots - 1);

	while (table[i] && table[i] != hash)
		i = (i + 1) & (slots - 1);
	if (table[i])
		return false;
	table[i] = hash;
	return true;
}

static bool is_new(struct search *s, const struct posix_state *state)
{
	if (s->result.states >= s->slots / 2) {
		const size_t slots = s->slots ? 4 * s->slots : 1024;
		uint64_t *table = must(calloc(slots, sizeof(*table)));

		for (size_t i = 0; i < s->slots; i++)
			if (s->visited[i])
				add_hash(table, slots, s->visited[i]);
		free(s->visited);
		s->visited = table;
		s->slots = slots;
	}
	return add_hash(s->visited, s->slots, XXH3_64bits(state, sizeof(*state)) | 1ULL << 63);
}

static bool is_required(const struct posix_script *script, const struct frame *f, unsigned call)
{
	const struct posix_role *r = &script->roles[call];

	return !r->is_left_out && !r->is_unknown && f->state.progress[call].phase < PHASE_LINGERING;
}

/* Makes the frame above the top one the new top. */
static void push(struct search *s, unsigned differences)
{
	const struct posix_history *h = s->script->history;
	struct frame *f = &s->frames[s->depth++];

	f->horizon = UINT64_MAX;
	f->tried = 0;
	f->differences = differences;
	f->choices = (struct posix_choices){0};
	for (unsigned i = 0; i < h->count; i++) {
		const uint64_t ended = h->calls[i].ended ? h->calls[i].ended : UINT64_MAX - 1;

		if (is_required(s->script, f, i) && ended < f->horizon) {
			f->horizon = ended;
			f->due = i;
		}
	}
	if (f->horizon > s->farthest && f->horizon != UINT64_MAX) {
		s->farthest = f->horizon;
		s->result.stuck = f->due;
	}
	s->result.states++;
	if (s->depth == s->room) {
		s->room *= 2;
		s->frames = must(reallocarray(s->frames, s->room, sizeof(*f)));
	}
}

/* Sets `*call` to the one to try now: first the call that is due, then the other required ones, then the optional ones. */
static bool pick(const struct search *s, struct frame *f, unsigned *call)
{
	const struct posix_script *script = s->script;
	const unsigned count = script->history->count;

	for (f->tried += s->is_eager && !f->tried; f->tried <= 2 * count; f->tried++) {
		*call = f->tried ? (f->tried - 1) % count : f->due;
		if (f->tried &&
		    ((*call == f->due && !s->is_eager) || script->roles[*call].is_left_out ||
		     f->state.progress[*call].phase == PHASE_DONE ||
		     script->history->calls[*call].began > f->horizon ||
		     is_required(script, f, *call) != (f->tried <= count)))
			continue;
		return true;
	}
	return false;
}

/* A rename between two hard links, or a chmod to the present mode, changes nothing now, but would after another call. */
static bool may_change_later(const struct posix_call *c)
{
	return !c->error && (c->verb == CALL_RENAME || c->verb == CALL_CHMOD);
}

/* A required call that can end now, and changes nothing, need not be tried at any later point. Only an EBUSY can depend on a
 * call being under way. */
static bool is_harmless(const struct search *s, const struct frame *f, unsigned call)
{
	const struct frame *next = f + 1;

	return !s->has_ebusy && is_required(s->script, f, call) &&
	       !may_change_later(&s->script->history->calls[call]) &&
	       next->state.progress[call].phase == PHASE_DONE &&
	       !memcmp(&next->state, &f->state, offsetof(struct posix_state, progress));
}

static enum posix_verdict explore(struct search *s, unsigned budget)
{
	memset(&s->frames[0].state, 0, sizeof(struct posix_state));
	push(s, 0);
	while (s->depth) {
		struct frame *f = &s->frames[s->depth - 1], *next = f + 1;
		unsigned call, differences;
		bool is_possible;

		if (f->horizon == UINT64_MAX) {
			s->result.differences = f->differences;
			return VERDICT_EXPLAINED;
		}
		if (s->result.states > budget)
			return VERDICT_GAVE_UP;
		if (!pick(s, f, &call)) {
			s->depth--;
			continue;
		}
		memcpy(&next->state, &f->state, sizeof(f->state));
		is_possible = posix_model_step(s->script, call, &next->state, &f->choices);
		differences = f->differences | f->choices.differences;
		if (!posix_choices_next(&f->choices))
			f->tried++;
		if (is_possible && is_harmless(s, f, call))
			f->tried = UINT_MAX;
		if (is_possible && is_new(s, &next->state))
			push(s, differences);
	}
	return VERDICT_UNEXPLAINED;
}

static struct posix_result search_once(const struct posix_script *script, unsigned budget,
				       bool is_eager)
{
	struct search s = {.script = script, .room = 64, .is_eager = is_eager};

	for (unsigned i = 0; i < script->history->count; i++)
		s.has_ebusy |= script->history->calls[i].error == EBUSY;
	s.frames = must(calloc(s.room, sizeof(*s.frames)));
	s.result.verdict = explore(&s, budget);
	free(s.frames);
	free(s.visited);
	return s.result;
}

/* One wrong guess early in a long history can use up the budget. The other order guesses differently. */
static struct posix_result search(const struct posix_script *script, unsigned budget)
{
	const struct posix_result result = search_once(script, budget, false);

	return result.verdict == VERDICT_GAVE_UP ? search_once(script, budget, true) : result;
}

struct posix_result posix_check(const struct posix_history *h, unsigned budget)
{
	struct posix_script script;

	if (!posix_script_make(&script, h))
		return (struct posix_result){.verdict = VERDICT_GAVE_UP};
	return search(&script, budget);
}

/* Forgets the result of each call in turn, unless the history can then be explained. What remains is still a contradiction. */
static void shorten(struct posix_script *script, unsigned stuck)
{
	const struct posix_history *h = script->history;

	for (unsigned i = 0; i < h->count; i++)
		if (h->calls[stuck].ended && h->calls[i].began > h->calls[stuck].ended)
			script->roles[i].is_left_out = true;
	for (unsigned i = h->count; i--;) {
		const struct posix_call *c = &h->calls[i];
		struct posix_role *r = &script->roles[i];

		if (r->is_left_out || i == stuck ||
		    !(posix_call_only_looks(c) ||
		      (c->error && !r->is_unknown &&
		       (!posix_call_has_file(c) || c->verb == CALL_FLOCK))))
			continue;
		r->is_left_out = true;
		r->is_left_out = search(script, REPORT_STATES_MAX).verdict == VERDICT_UNEXPLAINED;
	}
}

void posix_report(const struct posix_history *h, FILE *out)
{
	struct posix_script script;
	struct posix_result result = {.verdict = VERDICT_GAVE_UP};
	uint64_t origin = UINT64_MAX;

	if (posix_script_make(&script, h))
		result = search(&script, POSIX_STATES_MAX);
	if (result.verdict == VERDICT_UNEXPLAINED)
		shorten(&script, result.stuck);
	for (unsigned i = 0; i < h->count; i++)
		if (h->calls[i].began < origin)
			origin = h->calls[i].began;
	fprintf(out, "   began ms  ended ms\n");
	for (unsigned i = 0; i < h->count; i++) {
		if (script.roles[i].is_left_out)
			continue;
		fputs(result.verdict == VERDICT_UNEXPLAINED && i == result.stuck ? "! " : "  ",
		      out);
		posix_call_print(h, i, origin, out);
	}
}
