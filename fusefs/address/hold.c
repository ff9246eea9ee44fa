/* The holder of floating addresses: it adds them, renews and announces them until a signal comes, and removes them.
 *
 * Two machines can hold an address at once: a paused leader's `run` needs some seconds to give up on its daemon, and a frozen
 * machine continues where it was. Neighbours believe the last announcement. So a new holder announces more often than an old
 * one, and no holder ever falls silent.
 *
 * The application is stopped at the same moment as the holder. Its last answers can leave only while the machine has the address,
 * and a client that gets neither an answer nor a reset waits for its own timeout. So the holder lingers, without announcements.
 */
#include <signal.h>
#include <string.h>
#include <time.h>
#include "address/address.h"
#include "address/iproute.h"
#include "address/neighbour.h"
#include "client/cli.h"
#include "node/log.h"
#include "node/parse.h"
#include "raftlog.h"
#include "scope.h"

#define RENEW_MS (FSD_IPROUTE_LIFETIME_S * FSD_SECOND_MS / 3)
#define NEW_MS 5000 /* how long a holder counts as new */
#define NEW_ANNOUNCE_MS 100
#define LINGER_LOOK_US 50000
#define WAIT_MS 5000
#define WAIT_LOOK_US 5000

struct held {
	const struct fsd_floating *address;
	int fd;		    /* for announcements, or negative */
	int announce_error; /* the last result, so that each is logged once */
	bool is_added;
};

static void announce(struct held *h)
{
	const int rv = fsd_neighbour_announce(h->fd, h->address);

	if (rv && rv != h->announce_error)
		fsd_log('W', "dqlitefs: cannot announce %s on %s, and will try again: %s",
			h->address->text, h->address->device, strerror(-rv));
	h->announce_error = rv;
}

static int renew(struct held *h)
{
	const int rv = fsd_iproute_renew(h->address);

	if (!rv && !h->is_added)
		fsd_log('I', "dqlitefs: holding %s on %s", h->address->text, h->address->device);
	h->is_added |= !rv;
	return rv;
}

/* Returns 0 when one of the signals has come. */
static int keep(struct held *all, size_t count, const sigset_t *stop)
{
	const uint64_t begun_ms = rlog_clock_ms();
	uint64_t renew_ms = 0;
	struct timespec pause;

	do {
		const uint64_t now_ms = rlog_clock_ms();
		const long pause_ms = now_ms - begun_ms < NEW_MS ? NEW_ANNOUNCE_MS : RENEW_MS;
		const bool renews = now_ms >= renew_ms || pause_ms == RENEW_MS;

		for (size_t i = 0; i < count; i++) {
			const int rv = renews ? renew(&all[i]) : 0;

			if (rv)
				return rv;
			announce(&all[i]);
		}
		if (renews)
			renew_ms = now_ms + RENEW_MS;
		pause = (struct timespec){pause_ms / 1000, pause_ms % 1000 * 1000000};
	} while (sigtimedwait(stop, NULL, &pause) < 0);
	return 0;
}

static void linger(const struct held *all, size_t count)
{
	const uint64_t until_ms = rlog_clock_ms() + FSD_ADDRESS_LINGER_MS;

	for (const struct held *h = all; h < all + count; h++) {
		if (!fsd_iproute_has_connections(h->address))
			continue;
		fsd_log('I', "dqlitefs: waiting for the connections to %s to end",
			h->address->text);
		do
			usleep(LINGER_LOOK_US);
		while (rlog_clock_ms() < until_ms && fsd_iproute_has_connections(h->address));
	}
}

static int open_socket(struct held *h)
{
	h->fd = fsd_neighbour_open(h->address);
	if (h->fd >= 0)
		return 0;
	fsd_complain("cannot announce %s, which needs root or CAP_NET_RAW: %s", h->address->text,
		     strerror(-h->fd));
	return h->fd;
}

/* Returns `rv`, or else the first failure. */
static int release(struct held *all, size_t count, int rv)
{
	for (size_t i = 0; i < count; i++) {
		const int removed = all[i].is_added ? fsd_iproute_remove(all[i].address) : 0;

		if (all[i].is_added && !removed)
			fsd_log('I', "dqlitefs: released %s", all[i].address->text);
		rv = rv ? rv : removed;
	}
	for (size_t i = 0; i < count; i++)
		if (all[i].fd >= 0)
			close(all[i].fd);
	return rv;
}

int fsd_address_hold(const struct fsd_floating *addresses, size_t count)
{
	struct held *all = calloc(count, sizeof(*all));
	size_t opened = 0;
	sigset_t stop;
	int rv = 0;

	if (!all) {
		fsd_complain("out of memory");
		return -ENOMEM;
	}
	sigemptyset(&stop);
	sigaddset(&stop, SIGTERM);
	sigaddset(&stop, SIGINT);
	sigaddset(&stop, SIGQUIT);
	sigaddset(&stop, SIGHUP);
	sigprocmask(SIG_BLOCK, &stop, NULL);
	for (; !rv && opened < count; opened++) {
		all[opened].address = &addresses[opened];
		rv = open_socket(&all[opened]);
	}
	if (!rv)
		rv = keep(all, count, &stop);
	if (!rv)
		linger(all, count);
	rv = release(all, opened, rv);
	free(all);
	return rv;
}

static bool can_bind(const struct fsd_floating *a)
{
	AUTO_CLOSE const int fd = socket(a->ip.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);

	return fd >= 0 && !bind(fd, &a->ip.any, sizeof(a->ip));
}

int fsd_address_wait(const struct fsd_floating *addresses, size_t count)
{
	const uint64_t until_ms = rlog_clock_ms() + WAIT_MS;

	for (size_t i = 0; i < count; i++)
		while (!can_bind(&addresses[i])) {
			if (rlog_clock_ms() >= until_ms) {
				fsd_complain(
					"%s has not come to this machine within %d s: start "
					"its dqlitefs-address@ service, or read that service's log",
					addresses[i].text, WAIT_MS / 1000);
				return -ETIMEDOUT;
			}
			usleep(WAIT_LOOK_US);
		}
	return 0;
}
