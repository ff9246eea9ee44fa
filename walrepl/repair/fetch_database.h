/* Getting databases and ordinary files from the leader. */
#ifndef WALREPL_REPAIR_FETCH_DATABASE_H
#define WALREPL_REPAIR_FETCH_DATABASE_H

#include <stddef.h>
#include <stdint.h>
#include "record/manifest.h"
#include "repair/fetch_sync.h"
#include "repair/wire.h"

struct wrep;

/* A fetch that goes on: fetch.c. */
struct wrep_fetch {
	struct wrep *w;
	struct wrep_wire stream;
	uint8_t *
		pages; /* of this node's file, or those that were asked for; WREP_STREAM_PAGES_BYTES */
	uint8_t *question; /* PAGES */
	uint64_t logged_ms;
	unsigned transfers; /* tried */
	bool may_omit_sumfiles;
	struct wrep_fetch_sync sync; /* gets every file that is complete */
};

/* 0; -ENOENT: it is gone there; -ESTALE: its page size has changed; -EAGAIN: refused; -ECANCELED, -EBADMSG, -errno. */
int wrep_fetch_ask(struct wrep_fetch *f, enum wrep_wire_type type, const void *body, size_t len,
		   enum wrep_wire_type expected);
/* Brings these files to what the leader has, writes the hashes of their pages, and hands both to f->sync. Fills in what
 * each record says of the shape, or that the file is gone. 0; -EAGAIN: refused; -ECANCELED, -EBADMSG, -errno. */
int wrep_fetch_files(struct wrep_fetch *f, struct wrep_manifest_db *dbs, size_t count);

#endif
