/* A connection: a socket in the ring, from which whole messages come and into which frames go.
 *
 * It knows frames, but not who sends them. That is known to its owner: links.c for a connection that this node dialled,
 * and accept.c for the others. One thread.
 *
 * An object that the kernel may still write to is not freed: a connection counts its operations in
 * the ring, and goes when it is closing and none is left.
 */
#ifndef RAFTLOG_CONN_H
#define RAFTLOG_CONN_H

#include <netinet/in.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>
#include <sys/socket.h>
#include "base/address.h"
#include "net/bulk.h"
#include "net/cipher.h"
#include "ring/ring.h"
#include "tls.h"
#include "wire/message.h"

#define RLOG_CONN_IOV_MAX 64

struct rlog_conn;

/* What its owner is told, on the loop thread. Each may close the connection. */
struct rlog_conn_ops {
	/* rlog_conn_dial() has ended: 0 or -errno, upon which it is closed. */
	void (*connected)(struct rlog_conn *c, int result);
	/* A whole message has come; true: what it owns is the callee's. False: it does not belong here, and the
	 * connection is closed. */
	bool (*message)(struct rlog_conn *c, struct rlog_message *m);
	/* A part of a message has come. */
	void (*partial)(struct rlog_conn *c);
	/* Some of what was queued has been sent. */
	void (*sent)(struct rlog_conn *c);
	/* It is closing. `error`: 0, or why what came is of no use (-ENOMEM, -EPROTO, -EBADMSG). The memory goes
	 * when the kernel is done with it. */
	void (*closed)(struct rlog_conn *c, int error);
};

enum rlog_conn_state {
	CONN_DIALING,  /* ours: connect() is on its way */
	CONN_GREETING, /* ours: HELLO sent, WELCOME awaited */
	CONN_SENDING,  /* ours: up */
	CONN_ACCEPTED, /* theirs: HELLO or JOIN awaited */
	CONN_DOUBTED,  /* theirs: HELLO has come, of a member that has an older connection */
	CONN_MEMBER,   /* theirs: messages come */
	CONN_JOINER,   /* theirs: JOIN has come, the answer is due */
	CONN_STREAM,   /* theirs: STREAM has come; the owner's once the answer is sent */
};

LIST_HEAD(rlog_conns, rlog_conn);

struct rlog_conn {
	/* the owner's */
	LIST_ENTRY(rlog_conn) entry; /* in its list, as long as there is the memory */
	struct rlog_net *net;
	const struct rlog_conn_ops *ops;
	enum rlog_conn_state state;
	struct rlog_link *link;		/* ours: whom it leads to */
	uint64_t from;			/* theirs: who sends */
	char address[RLOG_ADDRESS_MAX]; /* and where that one listens */
	uint64_t greet_until_ms;
	bool last;	/* close once everything is sent */
	bool here;	/* ours: the other side is on this machine */
	unsigned reads; /* the level of the other side, by its greeting; 0: none has come */
	struct {
		bool waiting, reads_banner;
		uint64_t index, term;
	} join;			   /* JOINER: for this entry */
	struct rlog_message hello; /* DOUBTED */
	bool trusted; /* it has greeted, and may send large messages; before that it has a small buffer */
	bool silent; /* nothing is received any more */

	/* conn.c changes these; others may read them */
	struct rlog_ring *ring;
	struct {
		struct rlog_op connect, recv, send, cancel;
		unsigned count; /* of them in the ring */
	} pending;
	int fd;
	bool closing;
	bool detached; /* the socket lives on elsewhere */
	bool dialing, sending;
	struct sockaddr_storage peer;
	struct rlog_handshake *handshake; /* while it runs; `fd` is its signal then */
	struct rlog_cipher *cipher;	  /* not NULL: TLS has authenticated the other side */

	struct {
		uint8_t *bytes; /* [begin, end) is not parsed yet */
		size_t begin, end, size;
		unsigned small_count; /* messages since the last large one */
		struct rlog_slices slices;
	} in;

	struct {
		struct rlog_frame *first, **tail; /* in the order of the wire */
		struct rlog_bulk bulk;		  /* frames that are not in that order yet */
		size_t wire_bytes;		  /* of the first list, not sent yet */
		size_t bytes;  /* of both, not sent yet; an envelope counts as the frame in it */
		size_t skip;   /* of the first frame, already sent */
		size_t sealed; /* the bytes of the first list that the cipher's output holds */
		struct msghdr msg;
		struct iovec iov[RLOG_CONN_IOV_MAX];
	} out;
};

/* A connection of the socket `fd`, at the front of `conns`; NULL: out of memory, and `fd` stays the caller's. */
struct rlog_conn *rlog_conn_new(struct rlog_conns *conns, struct rlog_ring *ring, int fd,
				const struct rlog_conn_ops *ops);
/* Makes the kernel notice a dead peer of `fd`: within seconds on an idle connection, and after `timeout_ms` without an
 * acknowledgement on a busy one. */
void rlog_conn_watch(int fd, unsigned timeout_ms);
/* Makes the kernel test at once whether the peer still knows the connection. The peer's program reads nothing. */
void rlog_conn_probe(const struct rlog_conn *c);
/* Has the kernel had no answer to what it sent, so that it waits ever longer between its attempts? */
bool rlog_conn_backs_off(const struct rlog_conn *c);
/* Begins to connect the socket of `c` to `to`. */
void rlog_conn_dial(struct rlog_conn *c, const struct sockaddr_storage *to, socklen_t len);
/* Begins the TLS handshake on a connected socket that has sent and received nothing. All messages wait for it. Does nothing
 * if `tls` is NULL. The last two arguments are those of rlog_handshake_begin(). Returns false if the connection had to be
 * closed. */
bool rlog_conn_encrypt(struct rlog_conn *c, struct rlog_tls *tls, bool accepted,
		       uint64_t cluster_id);
/* Begins to receive on a connected socket. Returns false if the connection had to be closed. */
bool rlog_conn_receive(struct rlog_conn *c);
/* Queues a message; rlog_conn_flush() sends it. Returns false, and drops it, if the connection is closing or memory is
 * short. A lost greeting ends in its timeout. */
bool rlog_conn_send(struct rlog_conn *c, const struct rlog_message *m);
/* Like rlog_conn_send() for a frame, which it takes over. `f` is NULL if its allocation has failed. */
bool rlog_conn_send_frame(struct rlog_conn *c, struct rlog_frame *f);
/* Queues a frame that other frames may overtake (bulk.h), and takes it over. Such frames keep their order. */
void rlog_conn_send_bulk(struct rlog_conn *c, struct rlog_frame *f);
/* Put what is queued into the ring. */
void rlog_conn_flush(struct rlog_conn *c);
/* Tells the other side that no more bytes follow. Everything must have been sent. */
void rlog_conn_end_output(struct rlog_conn *c);
void rlog_conn_close(struct rlog_conn *c);
/* Closes the connection, and returns a duplicate of its socket; negative on failure. With TLS it returns the plain end of a
 * relay. Nothing may be in the course of being sent or received. */
int rlog_conn_detach(struct rlog_conn *c);

#endif
