/* Notes between owners. They touch neither the log nor libraft. */
#include "server/note.h"

#include <errno.h>
#include "base/configuration.h"
#include "server/format.h"
#include "server/send.h"

/* A new node knows its leader before it knows any member, and for as long as a snapshot transfer takes. */
static bool is_known(const struct rlog_server *s, uint64_t id)
{
	return rlog_configuration_find(&s->raft.configuration, id) != NULL ||
	       (s->raft.state == RAFT_FOLLOWER && id != 0 &&
		id == s->raft.follower_state.current_leader.id);
}

int rlog_server_tell(struct rlog_server *s, uint64_t id, const struct rlog_note *note)
{
	struct rlog_message m = {.type = RLOG_MSG_NOTE, .note = *note};
	struct peer *p = NULL;

	if (note->len > RLOG_NOTE_MAX)
		return -EINVAL;
	if (id == s->id || !is_known(s, id))
		return -ENOENT;
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			p = &s->peers[i];
	if (p == NULL || s->io.room(s->io.ctx, id, p->address) < 0)
		return -EHOSTUNREACH;
	if (p->reads < (note->len > RLOG_NOTE_SHORT ? RLOG_FORMAT_DELEGATIONS : RLOG_FORMAT_NOTES))
		return -ENOTSUP;
	rlog_server_send_held(s, p); /* the note may speak of those entries */
	rlog_server_format_stamp(s, &m);
	s->io.send(s->io.ctx, id, p->address, &m);
	return 0;
}

void rlog_server_take_note(struct rlog_server *s, uint64_t from, const struct rlog_note *note)
{
	if (s->cb.told != NULL && is_known(s, from))
		s->cb.told(s->ctx, from, note);
}
