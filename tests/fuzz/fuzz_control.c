/* The control socket of a running node. An input is one request. Every request gets an answer. */
#include <unistd.h>
#include "fuzz.h"
#include "node.h"

#define REQUEST_MAX 4000 /* the daemon hangs up on a much longer one */

static json_t *ask(const void *request, size_t len)
{
	const int fd = node_connect();
	json_t *answer = node_ask(fd, request, len);

	close(fd);
	return answer;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	json_t *answer = ask(input, len < REQUEST_MAX ? len : REQUEST_MAX);
	const bool accepted = !json_object_get(answer, "error");

	json_decref(answer);
	return accepted;
}

void fuzz_seeds(void)
{
	static const char *const requests[] = {
		"{\"command\":\"status\",\"ask\":true,\"brief\":false}",
		"{\"command\":\"role\"}",
		"{\"command\":\"pid\"}",
		"{\"command\":\"quorum\",\"index\":2}",
		"{\"command\":\"policy\",\"hold\":0,\"close\":false}",
		("{\"command\":\"archive\",\"directory\":\"/a\",\"running\":true,\"until\":9,"
		 "\"line\":\"0000004d\",\"other_lines\":1,\"lag_ms\":5,"
		 "\"index\":2,\"base_at\":8,\"interval_seconds\":1,\"problem\":\"full\"}"),
		("{\"command\":\"transfer\",\"to\":\"" NODE_ADDRESS "\",\"keep_ms\":100}"),
		"{\"command\":\"drain\",\"on\":false}",
		"{\"command\":\"stand_by\",\"on\":false}",
		"{\"command\":\"events\",\"after\":1}",
		"{\"command\":\"token\",\"minutes\":60}",
		"{\"command\":\"voters\",\"wanted\":3}",
		"{\"command\":\"feed\"}",
		"{\"command\":\"catch_up\"}",
		"{\"command\":\"revoked\"}",
		"{\"command\":\"origin\",\"members\":true}",
		("{\"command\":\"application\",\"id\":1,\"state\":2,\"failover\":1,\"failures\":1,"
		 "\"yielded_ago_s\":1,\"busy_ms\":1,\"cause\":\"exit 1\"}"),
		"{\"command\":\"admits\",\"to\":\"d/a\\\\x80.db\",\"bytes\":4096,\"database\":true}",
		("{\"command\":\"verify\",\"to\":\"" NODE_ADDRESS
		 "\",\"name\":\"wal.db\",\"page\":1}"),
	};

	fuzz_seed_texts(requests, FUZZ_COUNT(requests));
}
