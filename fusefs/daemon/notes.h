/* What the daemons of a cluster tell each other, as notes of raftlog's:
 *
 *	+--------+-----------+-----------+-----------+
 *	| kind   | a         | b         | c         |	16 bytes, little-endian
 *	| u32    | u32       | u32       | u32       |
 *	+--------+-----------+-----------+-----------+
 *
 * and a text, which only some kinds have. A kind that is not known is ignored, and so is what follows what a
 * version knows: later ones may add both.
 */
#ifndef FUSEFS_NOTES_H
#define FUSEFS_NOTES_H

#include <stdbool.h>
#include <stdint.h>
#include "raftlog.h"

/* On the wire: only append. */
enum fsd_note_kind {
	FSD_NOTE_WISH = 1, /* wish.c: a program waits to write; b: it tries again within so many ms */
	FSD_NOTE_ANSWER,   /* to that, from a leader that lets no other node write; a: see wish.c */
	FSD_NOTE_PIN,	   /* a: whoever leads keeps the lead for so many ms */
	FSD_NOTE_QUESTION, /* questions.c; a: its number; b: what; c: about whom */
	FSD_NOTE_REPLY,	   /* a: the question's number; b, c: what it says */
	FSD_NOTE_APPLICATION, /* application.c; a: see tell_members(); b: failures; c: yielded_ago_s */
	FSD_NOTE_ARCHIVER, /* monitor/archivers.c; a: the hash of its directory; b: its state */
	FSD_NOTE_FACTS, /* facts.c; a: the round; b: this piece's offset; c: the whole length, or 0 to ask */
	FSD_NOTE_PROVE, /* fitness.c; a: the ticket that the next proof is to have */
	FSD_NOTE_DISK,  /* disks.c; a: the free MiB of its data directory's disk; b: all MiB; c: 1 if it is short of inodes */
	FSD_NOTE_CALL,  /* peer_calls.c; a: its number */
	FSD_NOTE_RETURN, /* a: the call's number; b: this piece's offset; c: the whole length */
};

#define FSD_NOTE_HEAD 16u /* kind, a, b and c; the text follows */
#define FSD_NOTE_TEXT 33 /* with the terminating zero */

struct fsd_note {
	uint32_t kind, a, b, c;
	char text[FSD_NOTE_TEXT];
};

/* As rlog_tell(): the note may get lost. */
int fsd_note_send(struct rlog *log, uint64_t to, const struct fsd_note *note);
/* As rlog_post(), with as much of `text` as a long note holds instead of the note's own. Returns that number of bytes. */
unsigned fsd_note_post(struct rlog *log, uint64_t to, const struct fsd_note *note,
		       const char *text);
bool fsd_note_read(const struct rlog_note *bytes,
		   struct fsd_note *out); /* false: it is too short */

#endif
