/* All pages of a database, read from the disk of the node that is meant, and compared with what was committed.
 *
 * Whoever asks goes from page to page: each question reads for a moment and says how far it came. So it can tell of the
 * progress, and may stop at any time. Another node is asked over a stream (wire.h); it reads and compares by itself, and
 * only numbers come back. What is damaged is repaired as if the scrubber had found it.
 */
#include "repair/verify.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/phase.h"
#include "bytes.h"
#include "db/db.h"
#include "db/table.h"
#include "repair/scrubber.h"
#include "repair/wire.h"
#include "sqlite/names.h"
#include "walrepl.h"

#define MOMENT_MS 500
#define AGAIN_US 1000 /* between looks at pages that are being written */
#define DIAL_MS 3000

static struct wrep_found read_pages(struct wrep_db *db, uint8_t *chunk, struct wrep_verified *v)
{
	const uint64_t until_ms = rlog_clock_ms() + MOMENT_MS;
	struct wrep_found found = {0};
	uint32_t page_size;
	uint64_t off;
	bool end = false;

	pthread_mutex_lock(&db->lock);
	page_size = db->state.sum.page_size;
	pthread_mutex_unlock(&db->lock);
	off = (uint64_t)(v->page - 1) * page_size;
	while (!end && !found.damaged && rlog_clock_ms() < until_ms) {
		const uint64_t from = off;

		end = !wrep_scrub_chunk(db, &off, chunk, &found);
		if (!found.in_motion || found.damaged)
			continue;
		off = from;
		usleep(AGAIN_US);
	}
	pthread_mutex_lock(&db->lock);
	v->damaged = found.damaged || found.missing || db->local.damaged;
	v->page = end || v->damaged || !page_size || db->state.sum.page_size != page_size
			  ? 0
			  : (uint32_t)(off / page_size + 1);
	v->page_count = db->state.sum.page_count;
	v->version = db->state.version;
	v->checksum = db->state.sum.sum;
	pthread_mutex_unlock(&db->lock);
	return found;
}

/* 0, -ENOENT: there is no such database, or -ENOMEM. Then wrep_found_repair() is due for `*db`, a reference. */
static int verify_here(struct wrep *w, uint64_t id, struct wrep_verified *v, struct wrep_db **db,
		       struct wrep_found *found)
{
	uint8_t *chunk;

	*db = wrep_db_by_id(w, id);
	if (!*db)
		return -ENOENT;
	chunk = malloc(WREP_SCRUB_CHUNK);
	if (chunk)
		*found = read_pages(*db, chunk, v);
	free(chunk);
	return chunk ? 0 : -ENOMEM;
}

int wrep_verify_answer(struct wrep *w, struct wrep_wire *asked)
{
	struct wrep_verified v = {0};
	uint8_t answer[WREP_VERIFY_ANSWER] = {0};
	struct wrep_found found = {0};
	struct wrep_db *db = NULL;
	int rc;

	if (asked->len != WREP_VERIFY_QUESTION)
		return -EBADMSG;
	v.page = rlog_get32(asked->body + 8);
	rc = v.page ? verify_here(w, rlog_get64(asked->body), &v, &db, &found) : -EBADMSG;
	rlog_put32(answer, v.page);
	rlog_put32(answer + 4, v.page_count);
	rlog_put32(answer + 8, v.damaged);
	rlog_put64(answer + 16, v.version);
	rlog_put64(answer + 24, v.checksum);
	if (rc == -ENOENT)
		rc = wrep_wire_send(asked, WREP_STREAM_GONE, "", 0);
	else if (!rc)
		rc = wrep_wire_send(asked, WREP_STREAM_VERIFY, answer, sizeof answer);
	/* A repair ends all streams: the answer goes first. */
	if (db)
		wrep_found_repair(db, &found);
	wrep_db_unref(db);
	return rc;
}

static bool closing(void *arg)
{
	return !wrep_goes_on(arg);
}

static int ask(struct wrep *w, int fd, uint64_t id, struct wrep_verified *v)
{
	uint8_t question[WREP_VERIFY_QUESTION];
	struct wrep_wire wire;
	int rc;

	rlog_put64(question, id);
	rlog_put32(question + 8, v->page);
	wrep_wire_init(&wire, fd, closing, w);
	rc = wrep_wire_send(&wire, WREP_STREAM_VERIFY, question, sizeof question);
	if (!rc)
		rc = wrep_wire_receive(&wire);
	if (!rc && wire.type == WREP_STREAM_GONE)
		rc = -ENOENT;
	else if (!rc && (wire.type != WREP_STREAM_VERIFY || wire.len != WREP_VERIFY_ANSWER))
		rc = -EBADMSG;
	if (!rc) {
		v->page = rlog_get32(wire.body);
		v->page_count = rlog_get32(wire.body + 4);
		v->damaged = rlog_get32(wire.body + 8) != 0;
		v->version = rlog_get64(wire.body + 16);
		v->checksum = rlog_get64(wire.body + 24);
	}
	wrep_wire_clear(&wire);
	return rc;
}

void wrep_verifier_hang_up(struct wrep_verifier *by)
{
	if (by->is_connected)
		close(by->fd);
	by->is_connected = false;
}

/* An empty file may yet become either, so its name decides. db->lock held. */
static bool is_regular(struct wrep_db *db) REQUIRES(db->lock)
{
	enum wrep_kind kind;

	return wrep_db_is_plain(db) ||
	       (!db->state.sum.page_count &&
		!wrep_names_kind(db->w->config.match, db->name, &kind, NULL));
}

int wrep_verify_pages(struct wrep_verifier *by, const char *name, struct wrep_verified *v,
		      char errmsg[RLOG_ERRMSG_SIZE])
{
	const struct rlog_member *node = by->node;
	struct wrep *w = by->w;
	struct wrep_db *db = wrep_db_by_name(w, name);
	const uint64_t id = db ? db->id : 0;
	struct wrep_found found = {0};
	int rc;

	errmsg[0] = 0;
	v->id = id;
	if (db) {
		pthread_mutex_lock(&db->lock);
		v->plain = is_regular(db);
		pthread_mutex_unlock(&db->lock);
	}
	wrep_db_unref(db);
	if (!id)
		return -ENOENT;
	if (node->id == w->node_id) {
		rc = verify_here(w, id, v, &db, &found);
		if (db)
			wrep_found_repair(db, &found);
		wrep_db_unref(db);
		return rc;
	}
	if (rlog_format_of(w->log, node->id) < WREP_VERIFY_LEVEL) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "the node at %.128s runs an older version, which cannot be verified",
			 node->address);
		return -ENOTSUP;
	}
	if (!by->is_connected)
		by->fd = rlog_dial(w->log, node->id, node->address, DIAL_MS, errmsg);
	if (by->fd < 0)
		return by->fd;
	by->is_connected = true;
	rc = ask(w, by->fd, id, v);
	if (!rc || rc == -ENOENT)
		return rc;
	wrep_verifier_hang_up(by);
	snprintf(errmsg, RLOG_ERRMSG_SIZE, "the node at %.128s does not answer: %s", node->address,
		 strerror(-rc));
	return rc;
}
