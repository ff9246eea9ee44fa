/* A follower does not know how far the other followers are, and a frozen node keeps its connections. So each voter
 * reports on itself, and the result is the same on every node.
 */
#include "daemon/quorum.h"

#include "daemon/questions.h"
#include "node/values.h"

/* Why the cluster cannot count on this voter; NULL if it can. Release 0.1.0 reports only a full disk. */
static const char *why_unhealthy(const struct rlog_member *member,
				 const struct fsd_member_state *state, uint64_t index)
{
	if (!member->connected)
		return "is not connected";
	if (!state->replied)
		return "does not answer";
	if (state->bits & FSD_IS_FULL)
		return "has a full disk";
	if (state->bits & FSD_IS_STUCK)
		return "has a stuck request";
	if (state->bits & FSD_HAS_NO_LEADER)
		return "has no connection to a leader";
	if (state->bits & FSD_IS_CATCHING_UP)
		return "is catching up";
	if ((state->bits & FSD_TELLS_INDEX) && (int32_t)(state->durable_low - (uint32_t)index) < 0)
		return "lacks committed entries";
	return NULL;
}

/* If the leader fails, a healthy follower must reach a majority without it. Marks the followers if none does. */
static void check_successor(const struct rlog_status *status, const struct fsd_member_state *states,
			    const char **why)
{
	bool is_follower[RLOG_MEMBERS_MAX];
	unsigned voters = 0, healthy = 0;

	for (unsigned i = 0; i < status->member_count; i++) {
		const bool votes = status->members[i].role == RLOG_VOTER;

		voters += votes;
		healthy += votes && !why[i];
		is_follower[i] =
			votes && !why[i] && status->members[i].id != status->view.leader_id;
		if (is_follower[i] && !(states[i].bits & FSD_REACHES_FEW))
			return;
	}
	if (healthy <= voters / 2 + 1)
		return; /* the missing voters are the cause */
	for (unsigned i = 0; i < status->member_count; i++)
		if (is_follower[i])
			why[i] = "does not reach the other followers";
}

/* If the members' new secrets differ: the first member that has one, and those that have another. */
static json_t *secret_conflict(const struct rlog_status *status,
			       const struct fsd_member_state *states)
{
	json_t *addresses = json_array();
	uint32_t first = 0;
	bool differ = false;

	for (unsigned i = 0; i < status->member_count; i++) {
		const uint32_t secret = states[i].bits & FSD_NEW_SECRET;

		if (!secret || secret == first)
			continue;
		differ = first != 0;
		first = first ? first : secret;
		json_array_append_new(addresses, fsd_bytes_json(status->members[i].address));
	}
	if (!differ)
		json_array_clear(addresses);
	return addresses;
}

json_t *fsd_quorum_answer(struct fsd *fs, uint64_t index)
{
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	const char *why[RLOG_MEMBERS_MAX] = {NULL};
	json_t *unhealthy = json_array();
	struct rlog_status status;
	int voters = 0;

	rlog_status(wrep_log(fs->wrep), &status);
	if (!index)
		index = status.commit_index;
	fsd_ask_states(fs->questions, status.members, status.member_count, states);
	for (unsigned i = 0; i < status.member_count; i++) {
		if (status.members[i].id == fs->identity.node)
			fsd_own_state(fs, &states[i]);
		if (status.members[i].role != RLOG_VOTER)
			continue;
		voters++;
		why[i] = why_unhealthy(&status.members[i], &states[i], index);
	}
	check_successor(&status, states, why);
	for (unsigned i = 0; i < status.member_count; i++) {
		const struct rlog_member *m = &status.members[i];

		if (why[i])
			json_array_append_new(unhealthy,
					      json_pack("{s:o, s:o, s:b, s:s}", "node",
							fsd_hex_json(8, m->id), "address",
							fsd_bytes_json(m->address), "connected",
							(int)m->connected, "why", why[i]));
	}
	return json_pack("{s:i, s:i, s:o, s:o, s:o}", "voters", voters, "needed", voters / 2 + 1,
			 "index", fsd_number_json(index), "unhealthy", unhealthy, "secret_conflict",
			 secret_conflict(&status, states));
}
