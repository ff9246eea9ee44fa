/* A client of etcd: gRPC over plain HTTP/2, with as little of either as that takes.
 *
 * A commit is a Put. A select is a Range of one key, which is linearizable by default. An update is a Range, and then a
 * Txn that puts the next value if the key still has the one that was read.
 *
 *   frame     u24 length | u8 type | u8 flags | u32 stream, all big-endian
 *   request   HEADERS, then DATA with  u8 0 | u32 length | a message of etcd's rpc.proto
 *   response  HEADERS, DATA, HEADERS at the end of the stream; without DATA it is an error
 *
 * Headers are sent as literals without Huffman coding or index, so that neither side keeps a table for us; those that
 * come are not read.
 */
#include <arpa/inet.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "access.h"

enum { DATA, HEADERS, RESET = 3, SETTINGS, PING = 6, GOAWAY, WINDOW_UPDATE };
enum { END_STREAM = 1, ACK = 1, END_HEADERS = 4 };

#define FRAME_HEAD 9
#define MESSAGE_HEAD 5
#define COUNTER_KEY 0 /* the rows for selects follow it */

/* In the encoding of Protocol Buffers. */
struct message {
	size_t bytes;
	unsigned char data[512];
};

struct session {
	const struct work *work;
	const char *address;
	int fd;
	uint32_t stream;
	uint64_t key;
	unsigned char headers[512];
	size_t headers_bytes;
	unsigned char in[1 << 16];
	struct message answer;
};

static size_t put_frame(unsigned char *out, uint32_t bytes, unsigned char type, unsigned char flags,
			uint32_t stream)
{
	uint32_t length = htonl(bytes << 8), id = htonl(stream);

	memcpy(out, &length, 3);
	out[3] = type;
	out[4] = flags;
	memcpy(out + 5, &id, 4);
	return FRAME_HEAD;
}

static void put_header(struct session *s, const char *name, const char *value)
{
	const char *const texts[] = {name, value};

	s->headers[s->headers_bytes++] = 0; /* a literal, not to be indexed */
	for (int i = 0; i < 2; i++) {
		size_t length = strlen(texts[i]);

		if (length > 126 || s->headers_bytes + length + 2 > sizeof s->headers)
			fail(texts[i], "is too long for a header");
		s->headers[s->headers_bytes++] = (unsigned char)length;
		memcpy(s->headers + s->headers_bytes, texts[i], length);
		s->headers_bytes += length;
	}
}

/* Answers what wants an answer, and keeps a message. Returns whether the frame is its stream's last one. */
static bool receive_frame(struct session *s)
{
	unsigned char head[FRAME_HEAD], answer[FRAME_HEAD + 8];
	uint32_t bytes;

	receive_all(s->fd, head, sizeof head);
	bytes = (uint32_t)head[0] << 16 | (uint32_t)head[1] << 8 | head[2];
	if (bytes > sizeof s->in)
		fail("etcd", "a frame is too large");
	receive_all(s->fd, s->in, bytes);
	if (head[3] == DATA) {
		s->answer.bytes = (size_t)bytes - MESSAGE_HEAD;
		if (s->answer.bytes > sizeof s->answer.data)
			fail("etcd", "an answer has a strange size");
		memcpy(s->answer.data, s->in + MESSAGE_HEAD, s->answer.bytes);
	}
	if (head[3] == RESET || head[3] == GOAWAY)
		fail("etcd", "the server has ended the connection");
	if ((head[3] == SETTINGS || head[3] == PING) && (head[4] & ACK) == 0) {
		uint32_t back = head[3] == PING ? 8 : 0;

		put_frame(answer, back, head[3], ACK, 0);
		memcpy(answer + FRAME_HEAD, s->in, back);
		send_all(s->fd, answer, FRAME_HEAD + back);
	}
	return (head[3] == DATA || head[3] == HEADERS) && (head[4] & END_STREAM) != 0;
}

static void greet(struct session *s)
{
	static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
	/* room for all that will ever be answered */
	const uint32_t window = htonl(0x7fffffff - 65535);
	unsigned char out[2 * FRAME_HEAD + 4];
	size_t at = put_frame(out, 0, SETTINGS, 0, 0);

	at += put_frame(out + at, 4, WINDOW_UPDATE, 0, 0);
	memcpy(out + at, &window, 4);
	send_all(s->fd, preface, sizeof preface - 1);
	send_all(s->fd, out, at + 4);
}

static void call(struct session *s, const char *method, const struct message *request)
{
	unsigned char out[sizeof s->headers + 2 * FRAME_HEAD + MESSAGE_HEAD + sizeof request->data];
	const uint32_t length = htonl((uint32_t)request->bytes);
	char path[64];
	size_t at;

	snprintf(path, sizeof path, "/etcdserverpb.KV/%s", method);
	s->headers_bytes = 0;
	put_header(s, ":method", "POST");
	put_header(s, ":scheme", "http");
	put_header(s, ":path", path);
	put_header(s, ":authority", s->address);
	put_header(s, "content-type", "application/grpc");
	put_header(s, "te", "trailers");
	at = put_frame(out, (uint32_t)s->headers_bytes, HEADERS, END_HEADERS, s->stream);
	memcpy(out + at, s->headers, s->headers_bytes);
	at += s->headers_bytes;
	at += put_frame(out + at, MESSAGE_HEAD + (uint32_t)request->bytes, DATA, END_STREAM, s->stream);
	out[at] = 0; /* not compressed */
	memcpy(out + at + 1, &length, 4);
	memcpy(out + at + MESSAGE_HEAD, request->data, request->bytes);
	send_all(s->fd, out, at + MESSAGE_HEAD + request->bytes);
	s->answer.bytes = 0;
	while (!receive_frame(s))
		;
	if (s->answer.bytes == 0)
		fail(path, "was refused");
	s->stream += 2;
}

/* Of fewer than 128 bytes. */
static void add_field(struct message *m, unsigned number, const void *data, size_t bytes)
{
	m->data[m->bytes++] = (unsigned char)(number << 3 | 2);
	m->data[m->bytes++] = (unsigned char)bytes;
	memcpy(m->data + m->bytes, data, bytes);
	m->bytes += bytes;
}

static uint64_t take_number(const struct message *m, size_t *at)
{
	uint64_t number = 0;

	for (unsigned shift = 0; *at < m->bytes && shift < 64; shift += 7) {
		number |= (uint64_t)(m->data[*at] & 127) << shift;
		if (m->data[(*at)++] < 128)
			break;
	}
	return number;
}

/* Replaces a message with the bytes of its field. Returns false if it has none: a false flag is left out. */
static bool enter_field(struct message *m, unsigned number)
{
	for (size_t at = 0; at < m->bytes;) {
		const uint64_t tag = take_number(m, &at), value = take_number(m, &at);
		const size_t bytes = (tag & 7) == 2 ? value : 0;

		if (bytes > m->bytes - at)
			fail("etcd", "an answer is cut off");
		if (tag >> 3 == number) {
			memmove(m->data, m->data + at, m->bytes = bytes);
			return true;
		}
		at += bytes;
	}
	return false;
}

static struct message put_request(uint64_t key, const void *value, size_t bytes)
{
	struct message put = {0};

	add_field(&put, 1, &key, sizeof key);
	add_field(&put, 2, value, bytes);
	return put;
}

static void put_random(struct session *s, uint64_t key)
{
	unsigned char value[VALUE_BYTES];
	struct message put;

	fill_random(value);
	put = put_request(key, value, sizeof value);
	call(s, "Put", &put);
}

/* Leaves the value in `answer`. */
static void get(struct session *s, uint64_t key, size_t bytes)
{
	struct message range = {0};

	add_field(&range, 1, &key, sizeof key);
	call(s, "Range", &range);
	if (!enter_field(&s->answer, 2) || !enter_field(&s->answer, 5) || s->answer.bytes != bytes) /* kvs, value */
		fail("etcd", "a wrong answer");
}

static int64_t counter(void *session)
{
	struct session *s = session;
	int64_t value;

	get(s, COUNTER_KEY, sizeof value);
	memcpy(&value, s->answer.data, sizeof value);
	return value;
}

static bool has_raised(struct session *s)
{
	const uint64_t key = COUNTER_KEY;
	const int64_t value = counter(s), next = value + 1;
	const struct message put = put_request(key, &next, sizeof next);
	struct message compare = {2, {2 << 3, 3}}; /* target: VALUE */
	struct message success = {0}, txn = {0};

	add_field(&compare, 3, &key, sizeof key);
	add_field(&compare, 7, &value, sizeof value);
	add_field(&success, 2, put.data, put.bytes);
	add_field(&txn, 1, compare.data, compare.bytes);
	add_field(&txn, 2, success.data, success.bytes);
	call(s, "Txn", &txn);
	return enter_field(&s->answer, 2); /* succeeded */
}

static void *open_session(const char *address, const struct work *work, int database)
{
	struct session *s = allocate(sizeof *s);

	(void)database;
	s->work = work;
	s->address = address;
	s->fd = dial(address);
	s->stream = 1;
	s->key = next_random();
	greet(s);
	return s;
}

static void close_session(void *session)
{
	struct session *s = session;

	close(s->fd);
	free(s);
}

static void prepare(const char *address, const struct work *work, int database)
{
	const struct message reset = put_request(COUNTER_KEY, &(int64_t){0}, sizeof(int64_t));
	struct session *s = open_session(address, work, database);

	if (database != 0 || (work->kind != WORK_SELECT && work->rows != 1))
		fail("etcd", "only single keys are measured");
	call(s, "Put", &reset);
	for (int row = 1; row <= work->rows; row++)
		put_random(s, (uint64_t)row);
	close_session(s);
}

static void run(void *session)
{
	struct session *s = session;

	if (s->work->kind == WORK_COMMIT)
		put_random(s, s->key++);
	else if (s->work->kind == WORK_SELECT)
		get(s, 1 + next_random() % (uint64_t)s->work->rows, VALUE_BYTES);
	else if (s->work->kind != WORK_UPDATE)
		fail("etcd", "takes commit, update or select");
	else
		for (unsigned conflicts = 0; !has_raised(s); conflicts++)
			back_off(conflicts);
}

const struct access access_etcd = {"etcd", prepare, open_session, run, counter, close_session};
