/* See handshake.h. The thread and the loop share one reference each, so either may finish first. */
#include "net/handshake.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

struct rlog_handshake {
	_Atomic unsigned refs;
	struct rlog_session *_Atomic established; /* set by the thread, taken by the loop */
	struct rlog_session *session;		  /* the thread's */
};

void rlog_handshake_free(struct rlog_handshake *h)
{
	if (h == NULL || atomic_fetch_sub(&h->refs, 1) != 1)
		return;
	rlog_session_free(atomic_load(&h->established));
	free(h);
}

static void *handshake_main(void *arg)
{
	struct rlog_handshake *h = arg;
	struct rlog_session *session = h->session;
	const int signal_fd = session->owner_fd;

	if (rlog_session_establish(session)) {
		session->owner_fd = -1;
		atomic_store(&h->established, session);
		close(signal_fd);
	} else {
		rlog_session_free(session);
	}
	rlog_handshake_free(h);
	return NULL;
}

int rlog_handshake_begin(struct rlog_handshake **out, struct rlog_tls *tls, int fd, bool accepted)
{
	struct rlog_session *session = rlog_session_new(tls, fd, accepted);
	struct rlog_handshake *h = session != NULL ? calloc(1, sizeof *h) : NULL;
	int rv = -ENOMEM;

	if (h != NULL) {
		atomic_init(&h->refs, 2);
		h->session = session;
		rv = rlog_session_spawn(session, handshake_main, h);
	}
	if (rv < 0) {
		rlog_session_free(session);
		free(h);
		return rv;
	}
	*out = h;
	return rv;
}

int rlog_handshake_result(struct rlog_handshake *h, struct rlog_cipher **cipher)
{
	struct rlog_session *session = atomic_exchange(&h->established, NULL);
	int fd;

	*cipher = NULL;
	if (session == NULL)
		return -ECONNABORTED;
	fd = session->fd;
	session->fd = -1;
	/* On a non-blocking socket, io_uring may return -EAGAIN instead of waiting. */
	fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) & ~O_NONBLOCK);
	if (session->ssl == NULL) {
		rlog_session_free(session);
		return fd;
	}
	*cipher = rlog_cipher_new(session);
	if (*cipher != NULL)
		return fd;
	close(fd);
	return -ENOMEM;
}
