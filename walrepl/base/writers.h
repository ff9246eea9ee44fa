/* May applications of this node write? Any thread, under any lock.
 *
 *	            the applier has come to where this node leads
 *	KEPT_OUT ───────────────────────────────────────────────→ WELCOME ←──┐
 *	   ↑                                                         │       │ the same
 *	   │  another node leads, or the files are unfit             ↓       │
 *	   └──────────────────────────────────────────────────── GO_ON ──────┘
 *	                                                  no leader is known
 *
 * Where the node delegates, it need not lead: delegation/delegation.c decides, and each file needs its delegation too.
 */
#ifndef WALREPL_BASE_WRITERS_H
#define WALREPL_BASE_WRITERS_H

#include <stdbool.h>

struct wrep;

enum wrep_writers {
	WREP_WRITERS_KEPT_OUT,
	WREP_WRITERS_GO_ON,   /* who has begun: it may be committed yet. Nobody begins */
	WREP_WRITERS_WELCOME, /* to begin, too: no fence is closed */
};

void wrep_writers_keep_out(struct wrep *w);
void wrep_writers_suspend(struct wrep *w); /* from WELCOME to GO_ON; else nothing */
void wrep_writers_welcome(struct wrep *w);

bool wrep_writers_may_begin(const struct wrep *w);
bool wrep_writers_may_go_on(const struct wrep *w); /* also where they may begin */


#endif
