/* One asynchronous operation, as both backends of the ring (ring.h) see it. */
#ifndef RAFTLOG_OP_H
#define RAFTLOG_OP_H

#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>
#include <sys/socket.h>
#include <sys/uio.h>

/* Each kind ends with the result of the system call of the same name, or with -errno. Sockets may be blocking. */
enum rlog_io_kind {
	RLOG_IO_ACCEPT,	    /* the new socket is blocking and close-on-exec */
	RLOG_IO_CONNECT,    /* to `address`, of `len` bytes */
	RLOG_IO_RECV,	    /* up to `len` bytes into `buf` */
	RLOG_IO_SENDMSG,    /* `msg`, or its first part; raises no SIGPIPE */
	RLOG_IO_READ_EVENT, /* the 8 bytes of an eventfd that has no other reader, into `buf` */
	RLOG_IO_CANCEL,	    /* `target` ends with -ECANCELED if it still waits; else -ENOENT */
	/* Regular files, with io_uring only. */
	RLOG_IO_PREAD,	 /* `len` bytes at `offset` into `buf` */
	RLOG_IO_PWRITEV, /* `len` elements of `iov` at `offset`, with RWF_DSYNC */
};

struct rlog_io {
	enum rlog_io_kind kind;
	int fd;
	union {
		void *buf;
		const struct sockaddr *address;
		const struct msghdr *msg;
		const struct iovec *iov;
		struct rlog_op *target;
	};
	size_t len;
	uint64_t offset;
};

/* The caller sets `done` and keeps the struct in place until `done` is called. `done` may queue it again or free it. */
struct rlog_op {
	void (*done)(struct rlog_op *op, int result);
	/* private to the epoll backend */
	TAILQ_ENTRY(rlog_op) entry;
	struct rlog_io io;
	int result;
};

#endif
