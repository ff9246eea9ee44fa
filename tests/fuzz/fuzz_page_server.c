/* The answering side of a page stream, in a running node. An input is a list of questions. The node
 * answers each one or hangs up. */
#include <errno.h>
#include <string.h>
#include <unistd.h>
#include "bytes.h"
#include "frames.h"
#include "node.h"

#define FEED "{\"command\": \"feed\"}"
#define IDS_MAX 32 /* above the index of every entry of the node's start */

static void begin(struct wrep_wire *wire)
{
	frames_begin(wire, node_connect());
	json_decref(node_ask(wire->fd, FEED, strlen(FEED)));
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	struct rlog_buf *question;
	struct wrep_wire wire;
	int rc = 0;

	begin(&wire);
	while (!rc && (question = fuzz_next_piece(&input, &len))) {
		if (question->len == 13 && question->data[0] == WREP_STREAM_LOG)
			rlog_put32(question->data + 9, 0); /* how long to wait for new entries */
		rc = question->len ? frame_send(&wire, question) : -EINVAL;
		rlog_buf_unref(question);
		if (!rc)
			rc = wrep_wire_receive(&wire);
		MUST(rc != -EBADMSG && rc != -ETIMEDOUT);
	}
	close(wire.fd);
	wrep_wire_clear(&wire);
	return !rc && wire.type != WREP_STREAM_GONE && wire.type != WREP_STREAM_REFUSED;
}

/* Returns false if there is no file with this id. */
static bool seed_file(uint64_t id)
{
	uint8_t body[WREP_STREAM_PAGES_HEAD + 4] = {0};
	static struct fuzz_bytes questions;

	questions.len = 0;
	rlog_put64(body, id);
	rlog_put32(body + 8, 1);
	frame_append(&questions, WREP_STREAM_SUMS, body, 12);
	if (!fuzz_one(questions.data, questions.len))
		return false;
	frame_append(&questions, WREP_STREAM_VERIFY, body, 12);
	rlog_put32(body + 8, 512);
	rlog_put32(body + WREP_STREAM_PAGES_HEAD, 1);
	frame_append(&questions, WREP_STREAM_PAGES, body, sizeof body);
	fuzz_seed(questions.data, questions.len);
	return true;
}

void fuzz_seeds(void)
{
	static struct fuzz_bytes questions;
	unsigned files = 0;

	for (uint64_t id = 1; id <= IDS_MAX; id++)
		files += seed_file(id);
	MUST(files == 3);
	frame_append(&questions, WREP_STREAM_OPEN, (uint8_t[8]){0}, 8);
	frame_append(&questions, WREP_STREAM_END, &(uint8_t){WREP_STREAM_WITH_VERDICTS}, 1);
	frame_append(&questions, WREP_STREAM_LOG, (uint8_t[12]){1}, 12);
	fuzz_seed(questions.data, questions.len);
}
