/* The holder of floating addresses: it adds them, renews and announces them until a signal comes, and removes them.
 *
 * Each address stands alone. One that cannot be added or renewed is left out, and tried again when the survey finds it usable.
 *
 * After a fault, the application is stopped at the same moment as the holder. Its last answers can leave only while the machine has the
 * address, and a client that gets neither an answer nor a reset waits for its own timeout. So the holder lingers, without announcements.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include "address/address.h"
#include "address/announcer.h"
#include "address/iproute.h"
#include "address/netlink.h"
#include "address/survey.h"
#include "base/log.h"
#include "client/cli.h"
#include "client/facts.h"
#include "client/maintenance.h"
#include "scope.h"

#define RENEW_MS 1500 /* so after every second round of the announcer */
#define REPORT_MS 200 /* a silent daemon must not delay a renewal */
#define LINGER_LOOK_US 50000
#define WAIT_MS 5000
#define WAIT_LOOK_US 5000

struct holder {
	struct fsd_survey survey; /* has the addresses as they were given */
	const char *device;	  /* for all of them, or NULL */
	struct fsd_floating placed[FSD_ADDRESSES_MAX];
	bool is_held[FSD_ADDRESSES_MAX];
	size_t count, held;
	struct fsd_announcer *announcer;
};

/* Adds a placed address, and begins to announce it. Returns 0, or -errno after an error message. */
static int take(struct holder *h, size_t index)
{
	const struct fsd_floating *a = &h->placed[index];
	int rv = fsd_announcer_begin(h->announcer, index);

	if (!rv)
		rv = fsd_iproute_renew(a);
	if (rv) {
		fsd_announcer_end(h->announcer, index);
		return rv;
	}
	h->is_held[index] = true;
	h->held++;
	fsd_log('I', "dqlitefs: holding %s on %s", a->text, a->device);
	return 0;
}

static int release(struct holder *h, size_t index)
{
	const int rv = fsd_iproute_remove(&h->placed[index]);

	fsd_announcer_end(h->announcer, index);
	h->is_held[index] = false;
	h->held--;
	if (!rv)
		fsd_log('I', "dqlitefs: released %s", h->placed[index].text);
	return rv;
}

/* Adds the addresses that the machine can hold. Returns 0 if there is one. Adds none if one of them is the machine's own. */
static int take_first(struct holder *h)
{
	int results[FSD_ADDRESSES_MAX] = {0}, rv = 0;

	for (size_t i = 0; i < h->count; i++) {
		results[i] = fsd_address_place(&h->placed[i], h->device);
		if (results[i] == -EEXIST)
			return -EEXIST;
	}
	for (size_t i = 0; i < h->count; i++)
		rv = results[i] ? results[i] : take(h, i);
	return h->held ? 0 : rv;
}

static void take_missing(struct holder *h)
{
	if (h->held == h->count || !fsd_survey_update(&h->survey))
		return;
	for (size_t i = 0; i < h->count; i++)
		if (!h->is_held[i] && h->survey.is_usable[i] &&
		    !fsd_address_place(&h->placed[i], h->device))
			take(h, i);
}

/* Under `run`, gives the node the fact "address-taken": {"address": TEXT}, while another machine has one of the addresses too. */
static void report_taken(const struct holder *h)
{
	const char *mountpoint = getenv(FSD_RUN_MOUNTPOINT);
	json_auto_t *fact = NULL;
	struct fsd_query query;

	for (size_t i = 0; i < h->count && !fact; i++)
		if (!h->placed[i].is_routed && fsd_announcer_is_taken(h->announcer, i))
			fact = json_pack("{s:s}", "address", h->placed[i].text);
	if (!fact || !mountpoint)
		return;
	fsd_query_prepare(&query, mountpoint, REPORT_MS);
	if (fsd_query_is_mounted(&query))
		fsd_facts_report(&query, "address-taken", fact, 4 * RENEW_MS);
	fsd_query_close(&query);
}

/* Keeps renewing and announcing the addresses. Returns 0 when a signal to stop has come, or -EADDRNOTAVAIL when none is left. */
static int keep(struct holder *h)
{
	uint64_t renewed_ms = rlog_clock_ms();

	while (h->held && fsd_announcer_make_round(h->announcer)) {
		if (rlog_clock_ms() - renewed_ms < RENEW_MS)
			continue;
		renewed_ms = rlog_clock_ms();
		for (size_t i = 0; i < h->count; i++)
			if (h->is_held[i] && fsd_iproute_renew(&h->placed[i]))
				release(h, i);
		take_missing(h);
		report_taken(h);
	}
	return h->held ? 0 : -EADDRNOTAVAIL;
}

static void linger(const struct holder *h)
{
	const uint64_t until_ms = rlog_clock_ms() + FSD_ADDRESS_LINGER_MS;

	for (size_t i = 0; i < h->count; i++) {
		const struct fsd_floating *a = &h->placed[i];

		if (!h->is_held[i] || !fsd_netlink_has_connections(a))
			continue;
		fsd_log('I', "dqlitefs: waiting for the connections to %s to end", a->text);
		do
			usleep(LINGER_LOOK_US);
		while (rlog_clock_ms() < until_ms && fsd_netlink_has_connections(a));
	}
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

static void begin_survey(struct fsd_survey *s, const struct fsd_floating *addresses, size_t count,
			 const char *device)
{
	s->count = count;
	for (size_t i = 0; i < count; i++) {
		s->addresses[i] = addresses[i];
		(void)snprintf(s->addresses[i].device, IF_NAMESIZE, "%s", device ? device : "");
	}
}

int fsd_address_hold(const struct fsd_floating *addresses, size_t count, const char *device)
{
	AUTO_CLOSE const int stop_fd = watch_signals();
	struct holder h = {.device = device, .count = count};
	int rv;

	memcpy(h.placed, addresses, count * sizeof(*addresses));
	begin_survey(&h.survey, addresses, count, device);
	rv = stop_fd < 0 ? stop_fd : fsd_announcer_open(h.placed, count, stop_fd, &h.announcer);
	if (rv)
		return rv;
	rv = take_first(&h);
	if (!rv)
		rv = keep(&h);
	linger(&h);
	for (size_t i = 0; i < count; i++) {
		const int released = h.is_held[i] ? release(&h, i) : 0;

		rv = rv ? rv : released;
	}
	fsd_announcer_close(h.announcer);
	fsd_survey_close(&h.survey);
	return rv;
}

static bool can_bind(const struct fsd_floating *a)
{
	AUTO_CLOSE const int fd = socket(a->ip.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);

	return fd >= 0 && !bind(fd, &a->ip.any, sizeof(a->ip));
}

/* An address that is still to come, or NULL. One that the holder leaves out counts only while the machine has none. */
static const struct fsd_floating *find_awaited(struct fsd_survey *s)
{
	bool has_one = false;

	fsd_survey_update(s);
	for (size_t i = 0; i < s->count; i++)
		if (can_bind(&s->addresses[i]))
			has_one = true;
		else if (s->is_usable[i])
			return &s->addresses[i];
	return has_one ? NULL : s->addresses;
}

int fsd_address_wait(const struct fsd_floating *addresses, size_t count, const char *device)
{
	const uint64_t until_ms = rlog_clock_ms() + WAIT_MS;
	struct fsd_survey survey = {0};
	const struct fsd_floating *awaited;

	begin_survey(&survey, addresses, count, device);
	while ((awaited = find_awaited(&survey)) && rlog_clock_ms() < until_ms)
		usleep(WAIT_LOOK_US);
	if (awaited)
		fsd_complain("%s has not come to this machine within %d s: start "
			     "its dqlitefs-address@ service, or read that service's log",
			     awaited->text, WAIT_MS / 1000);
	fsd_survey_close(&survey);
	return awaited ? -ETIMEDOUT : 0;
}
