/* The holder of floating addresses: it adds them, renews and announces them until a signal comes, and removes them.
 *
 * After a fault, the application is stopped at the same moment as the holder. Its last answers can leave only while the machine has the
 * address, and a client that gets neither an answer nor a reset waits for its own timeout. So the holder lingers, without announcements.
 */
#include <signal.h>
#include <string.h>
#include <sys/signalfd.h>
#include "address/address.h"
#include "address/announcer.h"
#include "address/iproute.h"
#include "client/cli.h"
#include "node/log.h"
#include "raftlog.h"
#include "scope.h"

#define RENEW_MS 1500 /* so after every second round of the announcer */
#define LINGER_LOOK_US 50000
#define WAIT_MS 5000
#define WAIT_LOOK_US 5000

struct holder {
	const struct fsd_floating *addresses;
	size_t count;
	size_t added; /* how many of them were added, from the first on */
};

static int add(struct holder *h)
{
	for (; h->added < h->count; h->added++) {
		const struct fsd_floating *a = &h->addresses[h->added];
		const int rv = fsd_iproute_renew(a);

		if (rv)
			return rv;
		fsd_log('I', "dqlitefs: holding %s on %s", a->text, a->device);
	}
	return 0;
}

/* Adds the addresses, and keeps renewing and announcing them. Returns 0 when a signal to stop has come. */
static int keep(struct holder *h, struct fsd_announcer *announcer)
{
	uint64_t renewed_ms = rlog_clock_ms();
	int rv = add(h);

	while (!rv && fsd_announcer_make_round(announcer)) {
		if (rlog_clock_ms() - renewed_ms < RENEW_MS)
			continue;
		renewed_ms = rlog_clock_ms();
		for (size_t i = 0; !rv && i < h->count; i++)
			rv = fsd_iproute_renew(&h->addresses[i]);
	}
	return rv;
}

static void linger(const struct holder *h)
{
	const uint64_t until_ms = rlog_clock_ms() + FSD_ADDRESS_LINGER_MS;

	for (const struct fsd_floating *a = h->addresses; a < h->addresses + h->count; a++) {
		if (!fsd_iproute_has_connections(a))
			continue;
		fsd_log('I', "dqlitefs: waiting for the connections to %s to end", a->text);
		do
			usleep(LINGER_LOOK_US);
		while (rlog_clock_ms() < until_ms && fsd_iproute_has_connections(a));
	}
}

/* Removes the added addresses. Returns `rv`, or else the first failure. */
static int release(const struct holder *h, int rv)
{
	for (size_t i = 0; i < h->added; i++) {
		const int removed = fsd_iproute_remove(&h->addresses[i]);

		if (!removed)
			fsd_log('I', "dqlitefs: released %s", h->addresses[i].text);
		rv = rv ? rv : removed;
	}
	return rv;
}

/* Returns a descriptor that is readable once a signal to stop has come, or -errno after an error message. */
static int watch_signals(void)
{
	sigset_t stop;
	int fd;

	sigemptyset(&stop);
	sigaddset(&stop, SIGTERM);
	sigaddset(&stop, SIGINT);
	sigaddset(&stop, SIGQUIT);
	sigaddset(&stop, SIGHUP);
	sigprocmask(SIG_BLOCK, &stop, NULL);
	fd = signalfd(-1, &stop, SFD_CLOEXEC);
	if (fd < 0) {
		fd = -errno;
		fsd_complain("cannot wait for signals: %s", strerror(-fd));
	}
	return fd;
}

int fsd_address_hold(const struct fsd_floating *addresses, size_t count)
{
	AUTO_CLOSE const int stop_fd = watch_signals();
	struct holder h = {.addresses = addresses, .count = count};
	struct fsd_announcer *announcer = NULL;
	int rv = stop_fd < 0 ? stop_fd : fsd_announcer_open(addresses, count, stop_fd, &announcer);

	if (rv)
		return rv;
	rv = keep(&h, announcer);
	if (!rv)
		linger(&h);
	rv = release(&h, rv);
	fsd_announcer_close(announcer);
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
