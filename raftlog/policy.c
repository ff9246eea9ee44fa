/* The public functions of policy.h, and rlog_token_make(). net/profiles.c spreads the policy, and base/policy_file.c stores it. */
#include "policy.h"

#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include "log/disk.h"
#include "log/meta.h"
#include "loop/loop.h"
#include "net/session.h"

struct policy_call {
	struct rlog_call call;
	bool closes;
	unsigned hold_level; /* unless it closes */
	int result;
};

/* Changes the policy on the loop's thread: voids the tokens, or sets the hold. The call ends late in the same turn, so that
 * the caller finds the new policy in the status. */
static int begin_call(struct rlog *l, struct rlog_call *call)
{
	struct policy_call *c = (struct policy_call *)call;

	c->result = c->closes ? rlog_net_close_joining(l->net)
			      : rlog_net_hold_format(l->net, c->hold_level);
	return RLOG_CALL_AGAIN;
}

static int end_call(struct rlog *l, struct rlog_call *call)
{
	return ((struct policy_call *)call)->result;
}

int rlog_hold_format(struct rlog *log, unsigned level)
{
	struct policy_call c = {.call = {.turn = begin_call, .late = end_call},
				.hold_level = level};

	return rlog_calls_wait(log->calls, &c.call);
}

int rlog_close_joining(struct rlog *log)
{
	struct policy_call c = {.call = {.turn = begin_call, .late = end_call}, .closes = true};

	return rlog_calls_wait(log->calls, &c.call);
}

struct ticket_call {
	struct rlog_call call;
	struct rlog_ticket *ticket;
};

static int date_ticket(struct rlog *l, struct rlog_call *call)
{
	rlog_net_date_ticket(l->net, ((struct ticket_call *)call)->ticket);
	return 0;
}

/* Lists this node, and then members that answer. */
static void list_addresses(const struct rlog *log, const struct rlog_status *status,
			   struct rlog_token *out)
{
	memcpy(out->addresses[out->address_count++], log->self.address, RLOG_ADDRESS_MAX);
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];

		if (m->id != log->self.id && m->connected &&
		    out->address_count < RLOG_TOKEN_ADDRESSES_MAX)
			memcpy(out->addresses[out->address_count++], m->address, RLOG_ADDRESS_MAX);
	}
}

int rlog_token_make(struct rlog *log, uint32_t expires, struct rlog_token *out)
{
	struct ticket_call c = {.call.turn = date_ticket, .ticket = &out->ticket};
	struct rlog_status status;
	uint32_t random;

	*out = (struct rlog_token){.ticket.expires = expires};
	/* The leader's policy arrives before its entries. */
	rlog_status(log, &status);
	if (status.member_count == 0)
		return -EAGAIN;
	list_addresses(log, &status, out);
	if (getrandom(&random, sizeof random, 0) != sizeof random ||
	    rlog_calls_wait(log->calls, &c.call) != 0)
		return -EIO;
	out->ticket.serial |= random;
	return rlog_tls_sign(log->self.tls, log->self.cluster_id, out);
}

static int begin_to_continue(struct rlog *l, struct rlog_call *call)
{
	rlog_net_continue(l->net);
	return RLOG_CALL_AGAIN;
}

int rlog_continue(struct rlog *log)
{
	struct policy_call c = {.call = {.turn = begin_to_continue, .late = end_call}};

	return rlog_calls_wait(log->calls, &c.call);
}

int rlog_hold_format_in_file(const char *policy_file, unsigned level)
{
	struct rlog_policy policy;
	const int rv = rlog_policy_read(policy_file, &policy);

	if (level != 0 && level < RLOG_FORMAT_OLDEST)
		return -ERANGE;
	return rv != 0 ? rv : rlog_policy_write(policy_file, rlog_policy_with_hold(policy, level));
}

int rlog_format_needed_in(const char *dir, unsigned *level, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_disk *disk;
	struct rlog_meta meta;
	int bad_slots, rv = rlog_disk_open(&disk, dir);

	if (rv != 0) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot open %.150s: %s", dir, strerror(-rv));
		return rv;
	}
	rv = rlog_meta_open(disk, &meta, &bad_slots, errmsg);
	if (rv >= 0) {
		*level = meta.format;
		disk->close(disk, rv);
	}
	rlog_disk_close(disk);
	return rv < 0 ? rv : 0;
}
