/* The rules by which nodes watch directories (watched.h). Each node is both a watcher and a writer.
 *
 * A watcher sends the set of its slots to all members, in a WATCH. A writer that finds a change's slot in a member's set, or
 * does not know that set, recalls the slot before it submits the change. So nobody can see the change while a kernel still has
 * the previous state. A slot goes through these states, and is in the set in the last three:
 *
 *	      looks          a round            all members have answered,        a recall, or            the host has
 *	                     begins             and the node has caught up        a change without one    forgotten all
 *	OFF ───────→ WANTED ─────────→ ASKED ──────────────────────────────→ HELD ────────────────→ LEAVING ──────────→ OFF
 *	 ↑             │                 │
 *	 └─────────────┴─────────────────┘  a recall or a change
 *
 * A member answers a WATCH with WATCHED in two steps. First it applies all entries that the watcher had when it asked, so that it
 * knows which directory each file is in. Then it waits for the end of all changes that it had begun by then. Each later change
 * finds the slot in the set, and each earlier one is in the read index that the watcher asks for next.
 * So a round also closes the gaps in the announcements of moves (moves.h), and may begin for that alone.
 *
 * Pure: no thread, no lock and no clock. Times are in milliseconds of one clock. One caller at a time.
 */
#ifndef WALREPL_FRESH_WATCHES_H
#define WALREPL_FRESH_WATCHES_H

#include "fresh/confirmations.h"
#include "watched.h"

/* Looks until a slot is wanted. One path through a directory takes two: its attributes and a name. */
#define WREP_WATCH_LOOKS 2U
/* A directory that both this node and another one change stays uncached this many times as long as one that only others change. */
#define WREP_WATCH_CONTESTED 300U
#define WREP_WATCH_AGAIN_MS 250U /* until an unanswered WATCH is repeated */

struct wrep_watch_set {
	uint8_t bits[(WREP_WATCH_SLOTS + 7) / 8];
};

/* Encode and decode a WATCH, which is the note of confirmations.h followed by the set. False: the bytes are too few. */
void wrep_watch_note_encode(const struct wrep_fresh_note *note, const struct wrep_watch_set *set,
			    struct rlog_note *out);
bool wrep_watch_note_decode(const struct rlog_note *bytes, struct wrep_watch_set *out);

/* The subject of the CONFIRM that recalls `name` in a slot, and its parts. */
static inline uint64_t wrep_recall_subject(unsigned slot, uint64_t name)
{
	return WREP_SUBJECT_RECALL | (uint64_t)slot << 48 | name;
}

static inline unsigned wrep_recall_slot(uint64_t subject)
{
	return (unsigned)(wrep_subject_id(subject) >> 48) % WREP_WATCH_SLOTS;
}

static inline uint64_t wrep_recall_name(uint64_t subject)
{
	return subject & WREP_ALL_NAMES;
}

/* The subject of the recall that announces the move of `id` (moves.h). */
static inline uint64_t wrep_move_subject(unsigned slot, uint64_t id)
{
	return wrep_recall_subject(WREP_WATCH_SLOTS + slot, id);
}

static inline bool wrep_recall_is_move(uint64_t subject)
{
	return wrep_subject_id(subject) >> 48 >= WREP_WATCH_SLOTS;
}

/* What the rules decide. None of these may call back. */
struct wrep_watch_effects {
	/* `set` is NULL except in a WATCH. */
	void (*send)(void *ctx, uint64_t node, const struct wrep_fresh_note *note,
		     const struct wrep_watch_set *set);
	/* As that of struct wrep_host. */
	bool (*recall)(void *ctx, unsigned slot, uint64_t name, bool is_urgent);
	void *ctx;
};

/* What the node knows when it calls wrep_watches_advance(). */
struct wrep_watch_view {
	const struct rlog_contact *others; /* all members but this node */
	unsigned count;
	uint64_t delivered, applied; /* the last entry with no gap before it */
	/* This node's changes are numbered as they begin. Those below `oldest_change` have ended. */
	uint64_t oldest_change, next_change;
	bool has_changes_in_doubt; /* no answer covers all changes that may still be committed */
	uint64_t gaps;		   /* that are closed, or that a round would close */
	uint64_t now_ms;
};

struct wrep_watches;

/* Makes the state of the rules. `serial` is a number that no earlier process of this node has used. NULL: out of memory. */
struct wrep_watches *wrep_watches_new(uint64_t serial, const struct wrep_watch_effects *effects);
void wrep_watches_free(struct wrep_watches *s); /* accepts NULL */

/* Does what has become due. Call it after any function below, and every RLOG_TICK_MS. True: the caller is to get a read
 * index, and then call wrep_watches_synced(). */
bool wrep_watches_advance(struct wrep_watches *s, const struct wrep_watch_view *view);
/* Takes the outcome of the read index that wrep_watches_advance() has asked for. `delivered`: the last entry by now. */
void wrep_watches_synced(struct wrep_watches *s, bool has_read_index, uint64_t delivered);

/* ---- as a watcher ---- */

/* How many gaps in the announcements of moves (moves.h) are closed: the view's `gaps` at the beginning of the last complete
 * round. */
uint64_t wrep_watches_closed_gaps(const struct wrep_watches *s);
enum wrep_watch wrep_watches_hold(const struct wrep_watches *s, unsigned slot, uint64_t now_ms);
/* Counts an application's look at a slot. True: that has made it wanted. */
bool wrep_watches_look(struct wrep_watches *s, unsigned slot, unsigned quiet_ms, uint64_t now_ms);
/* Ends the watch on a slot. */
void wrep_watches_end(struct wrep_watches *s, unsigned slot);
/* Ends all watches. True: the host has forgotten everything. */
bool wrep_watches_end_all(struct wrep_watches *s);
/* Ends the watch that another node's delivered change concerns. It may have come without a recall, after an unknown outcome. */
void wrep_watches_changed(struct wrep_watches *s, uint64_t subject, uint64_t now_ms);
/* Notes this node's own delivered change, and ends a cached watch if that makes the slot contested. */
void wrep_watches_changed_here(struct wrep_watches *s, unsigned slot, uint64_t now_ms);
/* Ends the watch that a CONFIRM with WREP_SUBJECT_RECALL names. It is answered once the host has forgotten the name. */
void wrep_watches_recalled(struct wrep_watches *s, uint64_t node,
			   const struct wrep_fresh_note *note, uint64_t now_ms);
/* Sends a HELLO, and the set unless that is empty. */
void wrep_watches_greet(struct wrep_watches *s, uint64_t node);

/* ---- as a writer ---- */

/* Processes a member's HELLO, EVENTUAL, WATCHED, or WATCH with its `set`. */
void wrep_watches_heard(struct wrep_watches *s, uint64_t node, const struct wrep_fresh_note *note,
			const struct wrep_watch_set *set);
/* Does a change in the slot have to be recalled from that member? */
bool wrep_watches_concern(const struct wrep_watches *s, uint64_t node, unsigned slot);

#endif
