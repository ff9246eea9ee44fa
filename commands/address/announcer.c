/* See announcer.h. */
#include "address/announcer.h"

#include <assert.h>
#include <poll.h>
#include <string.h>
#include "address/neighbour.h"
#include "base/log.h"
#include "client/cli.h"
#include "raftlog.h"
#include "scope.h"

#define ROUND_MS 1000
#define ANSWER_MS 30
#define LATE_MS 500    /* a round that is later than this follows a pause */
#define TAKEN_MS 15000 /* longer than a previous holder keeps an address */
#define REPEATS 3
#define GROUP_SIZE 4 /* addresses of one family in a round; each sends up to two packets */

struct announced {
	const struct fsd_floating *address;
	int fd;	   /* -1: the address is not announced */
	int error; /* of the last message, so that each is logged once */
	unsigned group;
	unsigned owed;	      /* announcements still to be sent */
	bool is_claimed;      /* by another machine, since this address's last turn */
	bool is_silenced;     /* in its last turn, by such a claim */
	uint64_t silenced_ms; /* since when */
};

struct fsd_announcer {
	struct announced all[FSD_ADDRESSES_MAX];
	size_t count;
	int stop_fd;
	unsigned groups;
	unsigned new_turns; /* for how many turns an address is announced without asking */
	uint64_t round, due_ms;
	/* When the last round was decided. That precedes its announcements, during which a pause can begin too. */
	uint64_t decided_ms;
};

static bool is_v4(const struct fsd_floating *a)
{
	return a->ip.any.sa_family == AF_INET;
}

int fsd_announcer_open(const struct fsd_floating *addresses, size_t count, int stop_fd,
		       struct fsd_announcer **out)
{
	struct fsd_announcer *an = malloc(sizeof(*an));
	unsigned of_family[2] = {0};

	assert(count && count <= FSD_ADDRESSES_MAX);
	if (!an) {
		fsd_complain("out of memory");
		return -ENOMEM;
	}
	*an = (struct fsd_announcer){.stop_fd = stop_fd, .new_turns = REPEATS};
	for (const struct fsd_floating *a = addresses; a < addresses + count; a++) {
		const unsigned group = of_family[is_v4(a)]++ / GROUP_SIZE;

		an->all[an->count++] = (struct announced){.address = a, .fd = -1, .group = group};
		if (group == an->groups)
			an->groups++;
	}
	*out = an;
	return 0;
}

void fsd_announcer_close(struct fsd_announcer *announcer)
{
	for (size_t i = 0; i < announcer->count; i++)
		fsd_announcer_end(announcer, i);
	free(announcer);
}

int fsd_announcer_begin(struct fsd_announcer *announcer, size_t index)
{
	struct announced *a = &announcer->all[index];
	const int fd = fsd_neighbour_open(a->address);

	assert(a->fd < 0);
	if (fd < 0) {
		fsd_complain("cannot announce %s, which needs root or CAP_NET_RAW: %s",
			     a->address->text, strerror(-fd));
		return fd;
	}
	*a = (struct announced){.address = a->address,
				.fd = fd,
				.group = a->group,
				.owed = REPEATS};
	return 0;
}

void fsd_announcer_end(struct fsd_announcer *announcer, size_t index)
{
	struct announced *a = &announcer->all[index];

	if (a->fd >= 0)
		close(TAKE_FD(a->fd));
}

/* Listens until `until_ms`, and marks each address that another machine shows to have. Returns false if the holder has to
 * stop. */
static bool listen_until(struct fsd_announcer *an, uint64_t until_ms)
{
	struct pollfd fds[FSD_ADDRESSES_MAX + 1];
	uint64_t now_ms;

	for (size_t i = 0; i <= an->count; i++)
		fds[i] = (struct pollfd){.fd = i < an->count ? an->all[i].fd : an->stop_fd,
					 .events = POLLIN};
	do {
		now_ms = rlog_clock_ms();
		if (poll(fds, an->count + 1, now_ms < until_ms ? (int)(until_ms - now_ms) : 0) <= 0)
			continue;
		if (fds[an->count].revents)
			return false;
		for (size_t i = 0; i < an->count; i++)
			if (fds[i].revents &&
			    fsd_neighbour_receives_claim(fds[i].fd, an->all[i].address))
				an->all[i].is_claimed = true;
	} while (now_ms < until_ms);
	return true;
}

static void note_result(struct announced *a, int rv)
{
	if (rv && rv != a->error)
		fsd_log('W', "dqlitefs: cannot announce %s on %s, and will try again: %s",
			a->address->text, a->address->device, strerror(-rv));
	a->error = rv;
	if (rv)
		a->owed = REPEATS;
}

static void announce(struct announced *a)
{
	if (a->owed)
		a->owed--;
	note_result(a, fsd_neighbour_announce(a->fd, a->address));
}

static void announce_unless_claimed(struct announced *a)
{
	if (a->is_claimed && !a->is_silenced) {
		fsd_log('I',
			"dqlitefs: another machine has %s too, so this one does not announce it for now",
			a->address->text);
		a->silenced_ms = rlog_clock_ms();
	}
	a->is_silenced = a->is_claimed;
	a->is_claimed = false;
	if (a->is_silenced)
		a->owed = REPEATS;
	else if (!a->error && (a->owed || is_v4(a->address)))
		announce(a);
}

static bool has_turn(const struct fsd_announcer *an, const struct announced *a)
{
	return a->fd >= 0 && an->round % an->groups == a->group &&
	       (a->owed || a->is_claimed || an->groups > 1 || an->round % 2 == 0);
}

/* Replaces the round after a pause of this process: announces nothing yet, and makes each address ask before its next
 * announcements. Another machine may have taken over meanwhile, and the link may not carry its answer yet. */
static void resume_after_pause(struct fsd_announcer *an)
{
	an->new_turns = 0;
	for (size_t i = 0; i < an->count; i++)
		an->all[i].owed = REPEATS;
}

static void ask(struct announced *a)
{
	note_result(a, fsd_neighbour_ask(a->fd, a->address));
}

static void give_turns(struct fsd_announcer *an, void (*act)(struct announced *a))
{
	for (struct announced *a = an->all; a < an->all + an->count; a++)
		if (has_turn(an, a))
			act(a);
}

bool fsd_announcer_make_round(struct fsd_announcer *announcer)
{
	const bool is_new = announcer->round / announcer->groups < announcer->new_turns;
	const uint64_t late_ms = announcer->decided_ms + ROUND_MS + LATE_MS;

	if (!listen_until(announcer, announcer->due_ms))
		return false;
	if (!is_new) {
		give_turns(announcer, ask);
		if (!listen_until(announcer, rlog_clock_ms() + ANSWER_MS))
			return false;
	}
	announcer->decided_ms = rlog_clock_ms();
	if (announcer->round && announcer->decided_ms > late_ms)
		resume_after_pause(announcer);
	else
		give_turns(announcer, is_new ? announce : announce_unless_claimed);
	announcer->round++;
	announcer->due_ms = rlog_clock_ms() + ROUND_MS + 1; /* the clock's value is rounded down */
	return true;
}

bool fsd_announcer_is_taken(const struct fsd_announcer *announcer, size_t index)
{
	const struct announced *a = &announcer->all[index];

	return a->fd >= 0 && a->is_silenced && rlog_clock_ms() >= a->silenced_ms + TAKEN_MS;
}
