/* See model.h. Each function that takes a step returns whether the call's result allows it. */
#include "posix/model.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include "posix/differences.h"

#define TOP 1 /* the inode of the round's directory */
#define ACTOR_BIT(call) (1U << (call)->actor % 16)

struct step {
	const struct posix_script *script;
	const struct posix_history *history;
	const struct posix_call *call;
	const struct posix_role *role;
	struct posix_state *state;
	struct posix_progress *progress;
	struct posix_choices *choices;
	unsigned chosen; /* how many of the choices it has made */
};

#define EACH_FILE(f, s) \
	for (struct posix_file *f = (s)->state->files + 1; f < (s)->state->files + MODEL_FILES; f++)

/* ---- choices and results ---- */

static unsigned choose(struct step *s, unsigned options)
{
	struct posix_choices *c = s->choices;

	assert(s->chosen < MODEL_CHOICES);
	c->of[s->chosen] = options;
	c->count = s->chosen + 1;
	return c->taken[s->chosen++];
}

bool posix_choices_next(struct posix_choices *c)
{
	while (c->count && ++c->taken[c->count - 1] == c->of[c->count - 1])
		c->taken[--c->count] = 0;
	return c->count;
}

/* Is the difference allowed? If so, the step relies on it. */
static bool excuse(struct step *s, unsigned difference)
{
	s->choices->differences |= s->history->differences & difference;
	return s->history->differences & difference;
}

/* The same for a difference that may or may not show. */
static bool may(struct step *s, unsigned difference)
{
	return (s->history->differences & difference) && choose(s, 2) && excuse(s, difference);
}

static bool overlaps(const struct step *s, const struct posix_call *other)
{
	return other->began <= s->call->ended && (!other->ended || other->ended >= s->call->began);
}

static bool exchanges(const struct posix_call *c)
{
	return c->verb == CALL_RENAME && (c->flags & RENAME_EXCHANGE);
}

static bool got(const struct step *s, int error)
{
	return s->role->is_unknown ? !error : s->call->error == error;
}

static bool returns(struct step *s, int error)
{
	*s->progress = (struct posix_progress){.phase = PHASE_DONE};
	return got(s, error);
}

/* The call succeeds. A doubtful one can be undone later. */
static bool succeeds(struct step *s, unsigned inode)
{
	const bool is_right = returns(s, 0);

	if (s->role->is_doubtful)
		*s->progress = (struct posix_progress){.phase = PHASE_LINGERING, .at[0] = inode};
	return is_right;
}

static struct posix_inode *inode_at(const struct step *s, unsigned index)
{
	return &s->state->inodes[index];
}

static struct posix_version *version_at(const struct step *s, unsigned index)
{
	return &s->state->versions[index];
}

static struct posix_file *own_file(const struct step *s)
{
	return &s->state->files[s->role->file];
}

/* ---- the tree ---- */

static bool is_directory(const struct step *s, unsigned inode)
{
	return inode == TOP || inode_at(s, inode)->type == DT_DIR;
}

/* The file that a name leads to. */
static unsigned file_of(const struct step *s, unsigned entry)
{
	return inode_at(s, entry)->link_to ? inode_at(s, entry)->link_to : entry;
}

static bool is_removed(const struct step *s, unsigned inode)
{
	return inode != TOP && !inode_at(s, inode)->name_count;
}

static bool is_within(const struct step *s, unsigned inode, unsigned directory)
{
	while (inode && inode != directory)
		inode = inode_at(s, inode)->parent;
	return inode;
}

/* Is `top` the file, one of its names, or a directory above one? */
static bool has_name_within(const struct step *s, unsigned file, unsigned top)
{
	for (unsigned i = TOP + 1; i < MODEL_INODES; i++)
		if (file_of(s, i) == file && is_within(s, i, top))
			return true;
	return false;
}

static unsigned entry(const struct step *s, unsigned directory, char name, unsigned only_on)
{
	for (unsigned i = TOP + 1; i < MODEL_INODES; i++) {
		const struct posix_inode *n = inode_at(s, i);

		if (n->parent == directory && n->name == name && n->only_on == only_on)
			return i;
	}
	return 0;
}

/* May the caller's node still lack the change that `call` makes to a directory or a database? */
static bool is_under_way(const struct step *s, unsigned inode, unsigned call)
{
	const struct posix_call *c = &s->history->calls[call];

	return (is_directory(s, inode) || inode_at(s, file_of(s, inode))->has_held_database) &&
	       c->node != s->call->node && overlaps(s, c);
}

/* What had the name until a change that is under way; or 0. */
static unsigned predecessor(struct step *s, unsigned directory, char name)
{
	for (unsigned i = TOP + 1; i < MODEL_INODES; i++) {
		const struct posix_inode *n = inode_at(s, i);

		if (n->former_parent == directory && n->former_name == name &&
		    is_under_way(s, i, n->moved_by) && may(s, DIFFERENCE(CHANGE_UNDER_WAY)))
			return i;
	}
	return 0;
}

/* What the name means on the caller's node now. Only a call that fails, and so changes nothing, may rest on an earlier meaning. */
static unsigned find(struct step *s, unsigned directory, char name)
{
	const unsigned former = got(s, 0) ? 0 : predecessor(s, directory, name);
	const unsigned shared = entry(s, directory, name, 0);
	const unsigned own = entry(s, directory, name, s->call->node + 1);

	if (former)
		return former;
	return own && (!shared || choose(s, 2)) ? own : shared;
}

static bool only_reads(const struct posix_call *c)
{
	if (c->verb == CALL_OPEN)
		return (c->flags & (O_ACCMODE | O_TRUNC)) == O_RDONLY;
	return c->verb < CALL_CHMOD || (c->verb == CALL_RENAME && !strcmp(c->path, c->target));
}

/* The same for a lookup that the Raft log does not check. A call that only reads may rest on an earlier meaning too. */
static unsigned look_up_now(struct step *s, unsigned directory, char name)
{
	const unsigned inode =
		got(s, 0) && only_reads(s->call) ? predecessor(s, directory, name) : 0;

	return inode ? inode : find(s, directory, name);
}

/* The same for a call that a stale node answers without catching up. */
static unsigned look_up(struct step *s, unsigned directory, char name)
{
	unsigned former[MODEL_INODES], count = 0;

	for (unsigned i = TOP + 1; i < MODEL_INODES && s->call->is_stale; i++)
		if (inode_at(s, i)->names & POSIX_NAME_BIT(name))
			former[count++] = i;
	if (count && may(s, DIFFERENCE(STALE_NODE)))
		return former[choose(s, count)];
	return look_up_now(s, directory, name);
}

static uint32_t names_in(const struct step *s, unsigned directory)
{
	uint32_t names = 0;

	for (unsigned i = TOP + 1; i < MODEL_INODES; i++) {
		const struct posix_inode *n = inode_at(s, i);

		if (n->name && n->parent == directory &&
		    (!n->only_on || n->only_on == s->call->node + 1))
			names |= POSIX_NAME_BIT(n->name);
	}
	return names;
}

/* Another node has taken the database from under the programs that have it open. */
static void revoke_below(struct step *s, unsigned inode)
{
	EACH_FILE(f, s)
		if (f->node != s->call->node && inode_at(s, f->inode)->may_be_database)
			f->may_be_revoked |= has_name_within(s, f->inode, inode);
}

static void revoke_renamed(struct step *s, unsigned inode)
{
	EACH_FILE(f, s)
		if (inode_at(s, f->inode)->may_be_database)
			f->may_be_revoked |= has_name_within(s, f->inode, inode);
}

/* With a `name` of 0, removes the name. */
static void place(struct step *s, unsigned inode, unsigned directory, char name)
{
	struct posix_inode *n = inode_at(s, inode), *file = inode_at(s, file_of(s, inode));

	if (n->name)
		revoke_renamed(s, inode);
	file->name_count += !!name - !!n->name;
	n->former_parent = n->parent;
	n->former_name = n->name;
	n->moved_by = s->call - s->history->calls;
	n->parent = directory;
	n->name = name;
	n->names |= name ? POSIX_NAME_BIT(name) : 0;
	file->names |= n->names;
	file->shared_age = file->name_count ? 0 : version_at(s, file->committed)->age;
}

static const char *last_name(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

static unsigned create(struct step *s, uint8_t type, unsigned mode)
{
	const char *name = last_name(s->call->path);
	struct posix_inode *n = inode_at(s, s->role->inode);

	n->type = type;
	n->mode = mode;
	n->may_be_database = type == DT_REG && strstr(name, ".db");
	place(s, s->role->inode, name[0] ? s->progress->at[0] : 0, name[0]);
	return s->role->inode;
}

/* ---- contents ---- */

static void publish_mode(struct posix_inode *n)
{
	n->mode = n->kept_mode;
	n->kept_mode = n->kept_by = n->kept_on = 0;
}

static void commit_up_to(struct posix_inode *n, unsigned version)
{
	n->committed = version;
	if (n->kept_on)
		publish_mode(n);
}

static void commit(struct step *s, unsigned inode)
{
	commit_up_to(inode_at(s, inode), inode_at(s, inode)->newest);
}

/* Commits what the caller's node has written to a regular file, through any descriptor. */
static void commit_own_node(struct step *s, unsigned inode)
{
	const struct posix_inode *n = inode_at(s, inode);

	if (version_at(s, n->newest)->node == s->call->node && !n->may_be_database)
		commit(s, inode);
}

static unsigned committed_age(const struct step *s, unsigned inode)
{
	return version_at(s, inode_at(s, inode)->committed)->age;
}

/* A call that commits its node's writes cannot succeed after their loss. */
static bool has_lost_writes(const struct step *s, unsigned inode)
{
	const struct posix_version *newest = version_at(s, inode_at(s, inode)->newest);

	return newest->is_loss && newest->node == s->call->node && !s->call->is_stale &&
	       !inode_at(s, inode)->may_be_database;
}

/* The age of the version that an open or a lock brings a descriptor up to. */
static unsigned due_age(struct step *s, unsigned inode)
{
	return s->call->is_stale && excuse(s, DIFFERENCE(STALE_NODE)) ? 0 : committed_age(s, inode);
}

/* Adds a copy of the newest version, for the caller to change. The node that wrote before commits first. */
static struct posix_version *change(struct step *s, unsigned inode, unsigned slot)
{
	struct posix_inode *n = inode_at(s, inode);
	struct posix_version *before = version_at(s, n->newest), *v = version_at(s, slot);

	assert(slot);
	if (before->node != s->call->node)
		commit(s, inode);
	*v = (struct posix_version){.content = before->content,
				    .previous = n->newest,
				    .age = before->age + 1,
				    .node = s->call->node,
				    .call = s->call - s->history->calls,
				    .is_unspecified = before->is_unspecified};
	n->newest = slot;
	n->changed_on |= 1U << s->call->node;
	n->missed_by |= n->read_by & ~s->script->actors_on[s->call->node];
	EACH_FILE(f, s)
		if (f->inode == inode && f->has_dirty_page && f->node != s->call->node)
			n->is_overwritten |= excuse(s, DIFFERENCE(WHOLE_PAGES));
	v->is_unspecified |= n->is_overwritten;
	revoke_below(s, inode);
	return v;
}

/* The model does not follow the bytes of a mixture of text and database. */
static void resize(struct step *s, unsigned inode, unsigned size)
{
	struct posix_version *v = change(s, inode, s->role->version);

	if (!size)
		v->is_unspecified = inode_at(s, inode)->is_overwritten;
	else if (v->content.size > POSIX_TEXT_MAX)
		v->is_unspecified = true;
	v->content.size = size;
	memset(v->content.bytes + size, 0, sizeof(v->content.bytes) - size);
}

static void put_byte(struct posix_version *v, unsigned offset, char byte)
{
	if (offset >= POSIX_TEXT_MAX || v->content.size > POSIX_TEXT_MAX) {
		v->is_unspecified = true;
		return;
	}
	v->offset = offset + 1;
	v->content.bytes[offset] = byte;
	if (v->content.size <= offset)
		v->content.size = offset + 1;
}

/* The call cannot succeed if its node has lost the change meanwhile. */
static bool end_committing(struct step *s, unsigned inode)
{
	const unsigned age = version_at(s, s->role->version)->age;

	for (const struct posix_version *v = version_at(s, inode_at(s, inode)->newest);
	     v->age > age; v = version_at(s, v->previous))
		if (v->is_loss && v->node == s->call->node)
			return false;
	if (age > committed_age(s, inode))
		commit_up_to(inode_at(s, inode), s->role->version);
	return succeeds(s, inode);
}

/* For a call that commits its own change. One with an unknown outcome need not take a second step. So its first step either
 * commits, or leaves an uncommitted change. */
static bool begin_committing(struct step *s, unsigned inode)
{
	if (s->role->is_unknown && s->role->is_doubtful && may(s, DIFFERENCE(LOST_WRITES)))
		return succeeds(s, inode);
	if (s->role->is_unknown || !may(s, DIFFERENCE(CHANGE_UNDER_WAY)))
		return end_committing(s, inode);
	*s->progress = (struct posix_progress){.phase = PHASE_COMMITTING, .at[0] = inode};
	return got(s, 0);
}

/* The age of the oldest version that the caller's node may still show, to a reader that is due to see that age. */
static unsigned oldest_visible(struct step *s, unsigned inode, unsigned due)
{
	const struct posix_version *v = version_at(s, inode_at(s, inode)->newest);
	unsigned age = v->age;

	/* Linux changes the pages and the size of a file one after the other. */
	if (age && !v->offset && v->node == s->call->node &&
	    overlaps(s, &s->history->calls[v->call]))
		age--;
	for (; v->age > due; v = version_at(s, v->previous))
		if ((v->node != s->call->node || v->is_loss) &&
		    excuse(s, DIFFERENCE(CLOSE_TO_OPEN)))
			age = v->age - 1;
	return age;
}

/* A read is not atomic. Its size, and each of its bytes, come from some version since it began. */
static void begin_reading(struct step *s, unsigned inode, unsigned due)
{
	s->progress->phase = PHASE_ACTING;
	s->progress->at[0] = inode;
	s->progress->first_age = version_at(s, inode_at(s, inode)->newest)->age;
	s->progress->oldest_age = oldest_visible(s, inode, due);
}

/* Is a write to the file under way on the reader's node, which ends with an error or without? */
static bool is_beside_write(struct step *s, bool is_refused)
{
	for (unsigned i = 0; i < s->history->count; i++) {
		const struct posix_call *c = &s->history->calls[i];

		if (c->verb == CALL_WRITE && c->node == s->call->node && overlaps(s, c) &&
		    (c->error || !is_refused) &&
		    s->state->files[s->script->roles[i].file].inode == s->progress->at[0])
			return true;
	}
	return false;
}

/* Has another node changed the removed file in a way that the caller's node never learns of? */
static bool has_diverged(struct step *s, unsigned inode)
{
	const struct posix_inode *n = inode_at(s, inode);

	for (const struct posix_version *v = version_at(s, n->newest);
	     is_removed(s, inode) && v->age > n->shared_age; v = version_at(s, v->previous))
		if (v->node != s->call->node)
			return excuse(s, DIFFERENCE(REMOVED_FILE));
	return false;
}

/* A bit for each byte of the read that a write under way on its node has put into the kernel's cache. */
static unsigned waiting_bytes(const struct step *s)
{
	const struct posix_history *h = s->history;
	unsigned bytes = 0;

	for (unsigned i = 0; i < h->count; i++) {
		const struct posix_call *c = &h->calls[i];

		if (c->verb == CALL_WRITE && c->node == s->call->node && overlaps(s, c) &&
		    s->state->files[s->script->roles[i].file].inode == s->progress->at[0] &&
		    !(h->calls[c->file].flags & O_APPEND) &&
		    s->call->content.bytes[c->number] == c->tag)
			bytes |= 1U << c->number;
	}
	return bytes;
}

/* The kernel ignores every new size while a call on the reader's node changes the size. */
static bool is_beside_resizing(const struct step *s)
{
	const struct posix_history *h = s->history;
	const unsigned inode = s->progress->at[0];

	for (unsigned i = 0; i < h->count; i++) {
		const struct posix_call *c = &h->calls[i];

		if (c->node != s->call->node || !overlaps(s, c))
			continue;
		if ((c->verb == CALL_FTRUNCATE || c->verb == CALL_FALLOCATE) &&
		    s->state->files[s->script->roles[i].file].inode == inode)
			return true;
		if (c->verb == CALL_TRUNCATE &&
		    (inode_at(s, inode)->names & POSIX_NAME_BIT(last_name(c->path)[0])))
			return true;
	}
	return false;
}

/* The kernel keeps the size of a file until a write through its cache returns, although stat(2) shows the new one. */
static bool ends_before_write(const struct step *s, const struct posix_version *v)
{
	const struct posix_call *writer = &s->history->calls[v->call];
	const unsigned size = s->call->content.size;

	return v->age && writer->verb == CALL_WRITE && size < v->content.size &&
	       size == version_at(s, v->previous)->content.size &&
	       (s->history->calls[writer->file].flags & O_ACCMODE) == O_RDWR &&
	       writer->node == s->call->node && overlaps(s, writer);
}

/* Has `v`, or a version before it, had the size that the read found? */
static bool had_size(struct step *s, const struct posix_version *v)
{
	while (v->age && v->content.size != s->call->content.size)
		v = version_at(s, v->previous);
	return v->content.size == s->call->content.size;
}

static bool matches_versions(struct step *s, bool only_size)
{
	const struct posix_content *seen = &s->call->content;
	const struct posix_version *v = version_at(s, inode_at(s, s->progress->at[0])->newest);
	const bool is_changing = v->age > s->progress->oldest_age;
	const bool is_behind = s->progress->first_age > s->progress->oldest_age;
	const unsigned newest_size = v->content.size;
	unsigned explained = 0, settled = 0, wrong; /* a bit for each byte */
	bool has_size = false, may_end_early = false;

	for (;; v = version_at(s, v->previous)) {
		if (v->is_unspecified)
			return true;
		has_size |= v->content.size == seen->size;
		may_end_early |= ends_before_write(s, v);
		/* A node that has missed a change takes the end of its own write for the size. */
		has_size |= is_behind && v->node == s->call->node && v->offset == seen->size &&
			    v->offset;
		if (v->content.size > POSIX_TEXT_MAX && !only_size)
			return is_changing || !memcmp(&v->content, seen, sizeof(*seen));
		for (unsigned i = 0; i < POSIX_TEXT_MAX; i++)
			if (v->content.bytes[i] == seen->bytes[i])
				explained |= 1U << i & ~settled;
		if (v->offset && v->node == s->call->node && v->age <= s->progress->first_age &&
		    v->age > s->progress->oldest_age && !s->role->is_doubtful)
			settled |= 1U << (v->offset - 1); /* a node reads its own writes */
		if (v->age <= s->progress->oldest_age)
			break;
	}
	/* With an outdated size, a read ends early, or goes on with zeros. */
	if (!has_size && !only_size &&
	    (may_end_early ||
	     ((seen->size < newest_size || had_size(s, v)) &&
	      (is_beside_write(s, false) || is_beside_resizing(s)) &&
	      inode_at(s, s->progress->at[0])->changed_on & ~(1U << s->call->node))))
		has_size = excuse(s, DIFFERENCE(WAITING_WRITE));
	if (only_size || !has_size)
		return has_size;
	wrong = ~explained & ((1U << seen->size) - 1);
	return !wrong || (!(wrong & ~waiting_bytes(s)) &&
			  inode_at(s, s->progress->at[0])->changed_on & ~(1U << s->call->node) &&
			  excuse(s, DIFFERENCE(WAITING_WRITE)));
}

static bool is_readable(struct step *s, bool only_size)
{
	return matches_versions(s, only_size) || has_diverged(s, s->progress->at[0]);
}

/* The kernel takes the file for empty when an open with O_TRUNC is answered, also if a later write has overtaken the answer. */
static bool is_beside_emptying(const struct step *s)
{
	const struct posix_history *h = s->history;

	for (unsigned i = 0; i < h->count; i++) {
		const struct posix_call *c = &h->calls[i];

		if (c->verb == CALL_OPEN && (c->flags & O_TRUNC) && c->node == s->call->node &&
		    overlaps(s, c) &&
		    s->state->files[s->script->roles[i].file].inode == s->progress->at[0])
			return true;
	}
	return false;
}

/* The kernel reports the refusal of a mapped page through every descriptor that the node has of the file. */
static bool follows_store(const struct step *s, unsigned inode)
{
	return got(s, EIO) && (inode_at(s, inode)->stored_on >> s->call->node & 1);
}

static bool end_reading(struct step *s)
{
	struct posix_inode *n = inode_at(s, s->progress->at[0]);
	struct posix_version *newest = version_at(s, n->newest);

	if (!s->call->content.size && !is_readable(s, false) && is_beside_emptying(s) &&
	    excuse(s, DIFFERENCE(WAITING_WRITE)))
		return returns(s, 0);
	/* The kernel shows the bytes of a write until the daemon has refused it. */
	if (!is_readable(s, false) && !(n->has_held_database && is_beside_write(s, true) &&
					excuse(s, DIFFERENCE(WHOLE_DATABASES))))
		return false;
	/* Whatever an unspecified content has become, all nodes must agree on it. */
	if (s->call->is_quiet && newest->is_unspecified && n->committed == n->newest) {
		newest->content = s->call->content;
		newest->is_unspecified = false;
	}
	return returns(s, 0);
}

/* ---- databases ---- */

enum use { USE_HERE, USE_TO_WRITE_HERE, USE_ANYWHERE };

/* Has another program opened the file? USE_TO_WRITE_HERE: and begun to overwrite it? */
static bool is_in_use(struct step *s, unsigned inode, enum use use)
{
	const bool to_write = use == USE_TO_WRITE_HERE;
	const unsigned nodes = use == USE_ANYWHERE ? ~0U : 1U << s->call->node;

	EACH_FILE(f, s)
		if (f->inode == inode && (nodes >> f->node & 1) && f != own_file(s) &&
		    (f->written || !to_write))
			return true;
	/* A CALL_CAT has its file open between its steps, and so has a CALL_OPEN. */
	for (unsigned i = 0; i < s->history->count; i++) {
		const struct posix_progress *p = &s->state->progress[i];
		const struct posix_call *c = &s->history->calls[i];

		if (c != s->call && (nodes >> c->node & 1) && p->phase == PHASE_ACTING &&
		    p->at[0] == inode && (c->verb == CALL_CAT || c->verb == CALL_OPEN) &&
		    ((c->flags & O_TRUNC) || !to_write))
			return true;
	}
	return s->history->has_bystanders && !to_write;
}

/* Is this the refusal to overwrite a database that is open, or to move one, at or below `inode`, that is being written? A bystander
 * may be in a transaction. */
static bool is_busy(struct step *s, unsigned inode)
{
	const bool needs_writer = s->call->verb == CALL_RENAME && !s->history->has_bystanders;

	for (unsigned i = TOP + 1; i < MODEL_INODES && inode && got(s, EBUSY); i++)
		if (inode_at(s, i)->may_be_database && has_name_within(s, i, inode) &&
		    is_in_use(s, i, needs_writer ? USE_TO_WRITE_HERE : USE_HERE))
			return excuse(s, DIFFERENCE(BUSY_DATABASE));
	return false;
}

/* Is this the refusal to open a database that is being overwritten? */
static bool is_being_copied(struct step *s, unsigned inode)
{
	return got(s, EBUSY) && inode_at(s, inode)->may_be_database &&
	       is_in_use(s, inode, USE_TO_WRITE_HERE) && excuse(s, DIFFERENCE(BUSY_DATABASE));
}

/* Is this the refusal of a change to a database that is no whole copy? */
static bool is_refused_change(struct step *s, unsigned inode)
{
	if (s->call->verb == CALL_FALLOCATE && got(s, EOPNOTSUPP))
		return inode_at(s, inode)->has_held_database &&
		       excuse(s, DIFFERENCE(WHOLE_DATABASES));
	return (got(s, EIO) || got(s, EROFS) || got(s, EBUSY)) &&
	       inode_at(s, inode)->has_held_database && s->call->verb != CALL_COPY &&
	       excuse(s, DIFFERENCE(WHOLE_DATABASES));
}

static bool is_revoked(struct step *s, bool may_be)
{
	return (got(s, EIO) || got(s, ESTALE)) && may_be && excuse(s, DIFFERENCE(REVOKED_DATABASE));
}

/* ---- calls on a descriptor ---- */

static void sync_file(struct step *s, struct posix_file *f)
{
	struct posix_inode *n = inode_at(s, f->inode);
	bool has_dirty_page = false;

	if (version_at(s, f->written)->age > committed_age(s, f->inode))
		commit_up_to(n, f->written);
	if (n->is_overwritten && f->has_dirty_page)
		commit(s, f->inode);
	f->has_dirty_page = false;
	EACH_FILE(other, s)
		has_dirty_page |= other->inode == f->inode && other->has_dirty_page;
	n->is_overwritten &= has_dirty_page;
}

static bool is_synchronous_write(const struct step *s)
{
	const struct posix_call *c = s->call;

	return c->verb == CALL_WRITE && (c->flags || (s->history->calls[c->file].flags & O_DSYNC));
}

static bool write_file(struct step *s, struct posix_file *f, int open_flags)
{
	const struct posix_call *c = s->call;
	struct posix_inode *n = inode_at(s, f->inode);
	const struct posix_version *before = version_at(s, n->newest);
	struct posix_version *v;

	if (is_busy(s, f->inode) || is_refused_change(s, f->inode)) {
		f->was_refused = true;
		return returns(s, c->error);
	}
	if (c->verb == CALL_FTRUNCATE) {
		resize(s, f->inode, c->number);
	} else if (c->verb == CALL_FALLOCATE) {
		v = change(s, f->inode, s->role->version);
		if (v->content.size < c->number)
			v->content.size = c->number;
	} else if (c->verb == CALL_WRITE) {
		v = change(s, f->inode, s->role->version);
		put_byte(v, open_flags & O_APPEND ? v->content.size : c->number, c->tag);
	} else {
		n->may_be_database = n->has_held_database = true;
		v = change(s, f->inode, s->role->version);
		v->is_unspecified |= (open_flags & O_APPEND) && before->content.size;
		v->content = (struct posix_content){POSIX_DATABASE_BYTES, {c->tag}};
	}
	f->written = n->newest;
	if (is_synchronous_write(s))
		return begin_committing(s, f->inode);
	return succeeds(s, f->inode);
}

static bool store(struct step *s, struct posix_file *f)
{
	struct posix_inode *n = inode_at(s, f->inode);
	const struct posix_version *before = version_at(s, n->newest);

	if (s->call->is_stale || oldest_visible(s, f->inode, f->oldest_age) < before->age)
		n->is_overwritten |= excuse(s, DIFFERENCE(WHOLE_PAGES));
	if (!before->content.size && !before->is_unspecified && !n->is_overwritten &&
	    !has_diverged(s, f->inode))
		return false;
	put_byte(change(s, f->inode, s->role->version), 0, s->call->tag);
	f->written = n->newest;
	f->has_dirty_page = true;
	n->stored_on |= 1U << s->call->node;
	return succeeds(s, f->inode);
}

static bool is_locked_against(struct step *s, const struct posix_file *f, unsigned lock)
{
	bool is_elsewhere = false;

	EACH_FILE(other, s) {
		if (other == f || other->inode != f->inode || !other->lock ||
		    !((other->lock | lock) & LOCK_EX))
			continue;
		if (other->node == f->node)
			return true;
		is_elsewhere = true;
	}
	return is_elsewhere && !(got(s, 0) && inode_at(s, f->inode)->has_held_database &&
				 excuse(s, DIFFERENCE(DATABASE_FLOCK)));
}

/* If the write-back of a mapping fails, Linux ends the close without a FLUSH. The daemon then learns only from the later RELEASE
 * that the descriptor's lock has ended. */
static bool follows_unseen_close(struct step *s, unsigned inode, unsigned lock)
{
	static const uint64_t release_within_ns = 2000000000;
	const struct posix_inode *n = inode_at(s, inode);

	return n->unseen_lock && ((n->unseen_lock | lock) & LOCK_EX) &&
	       s->call->began < s->history->calls[n->unseen_close].ended + release_within_ns &&
	       excuse(s, DIFFERENCE(WHOLE_DATABASES));
}

static bool lock_file(struct step *s, struct posix_file *f)
{
	const unsigned lock = s->call->flags & (LOCK_SH | LOCK_EX);
	const bool is_node_wide = inode_at(s, f->inode)->has_held_database;

	if (!lock) {
		const bool was_held = f->lock;

		if (f->written && has_lost_writes(s, f->inode))
			return false;
		if (!is_node_wide)
			sync_file(s, f);
		f->lock = 0;
		if (was_held && follows_store(s, f->inode) && is_refused_change(s, f->inode))
			return returns(s, EIO);
		return returns(s, 0);
	}
	if (is_locked_against(s, f, lock))
		return (s->call->flags & LOCK_NB) && returns(s, EWOULDBLOCK);
	if ((s->call->flags & LOCK_NB) && got(s, EWOULDBLOCK) &&
	    follows_unseen_close(s, f->inode, lock))
		return returns(s, EWOULDBLOCK);
	f->lock = lock;
	if (!is_node_wide)
		f->oldest_age = due_age(s, f->inode);
	return succeeds(s, f->inode);
}

/* Linux ends the description, and so its lock, after the file system has answered the close. */
static bool close_file(struct step *s, struct posix_file *f)
{
	int error = 0;

	if (s->progress->phase == PHASE_ACTING) {
		*f = (struct posix_file){0};
		return returns(s, s->role->is_unknown ? 0 : s->call->error);
	}
	if (!got(s, 0)) {
		error = s->call->error;
		if (!((f->written || f->was_refused || follows_store(s, f->inode)) &&
		      is_refused_change(s, f->inode)) &&
		    !is_revoked(s, f->may_be_revoked))
			return false;
	}
	if (f->lock && follows_store(s, f->inode)) {
		inode_at(s, f->inode)->unseen_lock |= f->lock;
		inode_at(s, f->inode)->unseen_close = (uint8_t)(s->call - s->history->calls);
	}
	if (f->written)
		revoke_below(s, f->inode);
	if (!error)
		sync_file(s, f);
	s->progress->phase = PHASE_ACTING;
	return true;
}

/* Has another node taken the name of a file that only this node knows, or removed its directory? */
static bool is_displaced(struct step *s, unsigned inode)
{
	const struct posix_inode *n = inode_at(s, inode);
	const unsigned rival = n->name ? entry(s, n->parent, n->name, 0) : 0;

	return n->only_on && n->name &&
	       (is_removed(s, n->parent) || (rival && inode_at(s, rival)->type != DT_REG));
}

static bool use_file(struct step *s)
{
	const struct posix_call *c = s->call;
	struct posix_file *f = own_file(s);

	if (!f->inode)
		return false;
	if (is_displaced(s, f->inode) && (got(s, EISDIR) || got(s, ENOENT)))
		return returns(s, c->error);
	if (c->verb == CALL_CLOSE)
		return !(inode_at(s, f->inode)->only_on && f->has_created) && close_file(s, f);
	if (is_revoked(s, f->may_be_revoked))
		return returns(s, c->error);
	if (c->verb == CALL_READ && s->progress->phase == PHASE_ACTING)
		return end_reading(s);
	if (c->verb == CALL_READ) {
		begin_reading(s, f->inode, f->oldest_age);
		return true;
	}
	if (inode_at(s, f->inode)->only_on)
		return false; /* it has to appear on the other nodes first */
	if (c->verb == CALL_FLOCK)
		return lock_file(s, f);
	if (c->verb == CALL_STORE)
		return store(s, f);
	if (c->verb != CALL_FSYNC)
		return write_file(s, f, s->history->calls[c->file].flags);
	if ((f->written || f->was_refused || follows_store(s, f->inode)) &&
	    is_refused_change(s, f->inode))
		return returns(s, c->error);
	commit_own_node(s, f->inode);
	sync_file(s, f);
	return returns(s, 0);
}

/* ---- effects after a call has returned ---- */

/* A new file appears on the other nodes. If one of them has created the name meanwhile, the two are one file. */
static bool publish(struct step *s, unsigned inode)
{
	struct posix_inode *n = inode_at(s, inode);
	const unsigned rival = n->name ? entry(s, n->parent, n->name, 0) : 0;

	if (choose(s, 2)) {
		place(s, inode, 0, 0); /* it fails to, and so will every call that needs it to */
		return true;
	}
	if (is_displaced(s, inode))
		return false;
	if (!rival) {
		n->only_on = 0;
		return true;
	}
	EACH_FILE(f, s)
		if (f->inode == inode)
			f->inode = rival;
	*n = (struct posix_inode){0};
	return true;
}

/* Has the file a change after the call's, whose descriptor is later synced or closed without an error? A store does not count if
 * the loss leaves the file empty: Linux drops its page without an error, as after a truncation. */
static bool has_later_final_change(const struct step *s, unsigned inode)
{
	const struct posix_version *lost = version_at(s, s->role->version);
	const bool empties = !version_at(s, lost->previous)->content.size;

	for (const struct posix_version *v = version_at(s, inode_at(s, inode)->newest);
	     v->age > lost->age; v = version_at(s, v->previous))
		if (!s->script->roles[v->call].is_doubtful &&
		    !(empties && s->history->calls[v->call].verb == CALL_STORE))
			return true;
	return false;
}

/* The call's write is undone, with all that followed it. */
static bool lose_write(struct step *s, unsigned inode)
{
	const struct posix_version *lost = version_at(s, s->role->version);
	const struct posix_version *kept = version_at(s, lost->previous);
	struct posix_version *v;

	if (lost->age <= committed_age(s, inode))
		return false;
	/* When a copy over a database is discarded, only its last writer is sure to get an error. */
	if ((!inode_at(s, inode)->has_held_database || s->call->verb == CALL_TRUNCATE ||
	     is_synchronous_write(s)) &&
	    has_later_final_change(s, inode))
		return false;
	if (!(inode_at(s, inode)->has_held_database && excuse(s, DIFFERENCE(WHOLE_DATABASES))) &&
	    !excuse(s, DIFFERENCE(LOST_WRITES)))
		return false;
	inode_at(s, inode)->kept_on = 0;
	v = change(s, inode, s->role->undo);
	v->content = kept->content;
	v->is_unspecified = kept->is_unspecified;
	v->is_loss = true;
	commit(s, inode);
	*s->progress = (struct posix_progress){.phase = PHASE_LINGERING, .at[0] = inode};
	return true;
}

/* The node has given the writes up, but their commit arrives after all. */
static bool regain_write(struct step *s, unsigned inode)
{
	const struct posix_version *sent = version_at(s, version_at(s, s->role->undo)->previous);
	struct posix_version *v;

	if (inode_at(s, inode)->newest != s->role->undo || !excuse(s, DIFFERENCE(UNKNOWN_OUTCOME)))
		return false;
	v = change(s, inode, s->role->redo);
	v->content = sent->content;
	v->is_unspecified = sent->is_unspecified;
	v->is_loss = true;
	commit(s, inode);
	return true;
}

static bool linger(struct step *s)
{
	const unsigned inode = s->progress->at[0];

	if (inode_at(s, inode)->only_on) {
		*s->progress = (struct posix_progress){.phase = PHASE_DONE};
		return publish(s, inode);
	}
	*s->progress = (struct posix_progress){.phase = PHASE_DONE};
	if (s->call->verb == CALL_CHMOD) {
		if (inode_at(s, inode)->kept_by == 1 + s->call - s->history->calls)
			publish_mode(inode_at(s, inode));
		return true;
	}
	if (s->call->verb != CALL_FLOCK)
		return version_at(s, s->role->undo)->age ? regain_write(s, inode)
							 : lose_write(s, inode);
	own_file(s)->lock = 0;
	return excuse(s, DIFFERENCE(LOST_LOCK));
}

/* ---- calls on the file that a path names ---- */

static void note_reader(struct step *s, unsigned inode)
{
	struct posix_inode *n = inode_at(s, inode);
	const unsigned due = due_age(s, inode);

	n->read_by |= ACTOR_BIT(s->call);
	for (const struct posix_version *v = version_at(s, n->newest); v->age > due;
	     v = version_at(s, v->previous))
		if (v->node != s->call->node)
			n->missed_by |= ACTOR_BIT(s->call);
}

static void add_file(struct step *s, unsigned inode)
{
	if (s->role->file)
		*own_file(s) = (struct posix_file){.inode = inode,
						   .node = s->call->node,
						   .oldest_age = due_age(s, inode),
						   .has_created = inode == s->role->inode};
	if ((s->call->flags & O_ACCMODE) == O_RDONLY)
		note_reader(s, inode);
}

static bool create_file(struct step *s, bool is_late)
{
	const unsigned inode = create(s, DT_REG, s->call->mode);

	add_file(s, inode);
	if (!returns(s, 0))
		return false;
	if (is_late) {
		inode_at(s, inode)->only_on = s->call->node + 1;
		*s->progress = (struct posix_progress){.phase = PHASE_LINGERING, .at[0] = inode};
	}
	return true;
}

/* Has the call's node opened the call's name without being stale, between `change` and the call? */
static bool has_seen(const struct step *s, const struct posix_call *change)
{
	const struct posix_history *h = s->history;

	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++)
		if (c->node == s->call->node && c->verb == CALL_OPEN && !c->error && !c->is_stale &&
		    c->ended && c->began > change->ended && c->ended < s->call->began &&
		    !strcmp(c->path, s->call->path))
			return true;
	return false;
}

/* The same since the call that has surely committed the version: its truncate(2), or the close of its descriptor. */
static bool has_seen_commit(const struct step *s, const struct posix_version *v)
{
	const struct posix_history *h = s->history;
	const struct posix_call *writer = &h->calls[v->call];
	const unsigned file = posix_call_has_file(writer) ? writer->file : v->call;

	for (const struct posix_call *c = writer; c < h->calls + h->count; c++)
		if (writer->verb == CALL_TRUNCATE ? c == writer
						  : c->verb == CALL_CLOSE && c->file == file)
			return c->ended && !c->error && has_seen(s, c);
	return false;
}

static bool replaces_content(const struct step *s, const struct posix_version *v)
{
	while (v->age) {
		v = version_at(s, v->previous);
		if (v->content.size || v->is_unspecified)
			return true;
	}
	return false;
}

/* Has another node changed the database in a way that the caller's node has yet to apply? That revokes descriptors. A fresh node lacks
 * only what is not committed. A stale node can also lack an overwrite that it has not seen. */
static bool is_overwritten_elsewhere(const struct step *s, unsigned inode)
{
	const struct posix_inode *n = inode_at(s, inode);
	const struct posix_version *newest = version_at(s, n->newest);

	if (!n->has_held_database || newest->node == s->call->node)
		return false;
	return n->committed != n->newest ||
	       (s->call->is_stale && replaces_content(s, newest) && !has_seen_commit(s, newest));
}

/* An open with O_TRUNC revokes its own program's descriptors of a database, also if it is then refused. */
static void revoke_own(struct step *s, unsigned inode)
{
	const struct posix_call *calls = s->history->calls;

	for (unsigned i = 0; calls + i < s->call; i++) {
		struct posix_file *f = &s->state->files[s->script->roles[i].file];

		if (calls[i].actor == s->call->actor && f->inode == inode)
			f->may_be_revoked |= inode_at(s, inode)->has_held_database;
	}
}

static bool open_found(struct step *s, unsigned inode)
{
	if (inode_at(s, inode)->type == DT_LNK)
		return returns(s, ELOOP);
	if (is_directory(s, inode))
		return returns(s, EISDIR);
	if (s->call->flags & O_TRUNC)
		revoke_own(s, inode);
	if ((s->call->flags & O_TRUNC) ? is_busy(s, inode) : is_being_copied(s, inode))
		return returns(s, EBUSY);
	if ((s->call->flags & O_TRUNC) && got(s, EROFS) && is_refused_change(s, inode))
		return returns(s, EROFS);
	EACH_FILE(f, s)
		if (f->inode == inode && (s->call->flags & O_TRUNC))
			f->may_be_revoked |= inode_at(s, inode)->has_held_database;
	add_file(s, inode);
	if (s->role->file)
		own_file(s)->may_be_revoked = is_overwritten_elsewhere(s, inode);
	if (!(s->call->flags & O_TRUNC) || inode_at(s, inode)->only_on)
		return returns(s, 0);
	resize(s, inode, 0);
	if (s->role->file)
		own_file(s)->written = inode_at(s, inode)->newest;
	return succeeds(s, inode);
}

/* Has a program on the caller's node a descriptor of the file that is certainly not revoked? */
static bool is_open_here(const struct step *s, unsigned inode)
{
	EACH_FILE(f, s)
		if (f->inode == inode && f->node == s->call->node && !f->may_be_revoked)
			return true;
	return false;
}

/* Linux changes a name and the count of names one after the other, so each change under way can be in either. */
static bool has_right_count(const struct step *s, const struct posix_inode *n)
{
	const struct posix_history *h = s->history;
	int changes = 0;

	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++)
		changes += c->verb >= CALL_UNLINK && c->verb != CALL_RMDIR && c->ended &&
			   !c->error && overlaps(s, c);
	return n->type == DT_DIR || abs(s->call->other_names + 1 - n->name_count) <= changes;
}

static bool stat_found(struct step *s, unsigned inode)
{
	const struct posix_inode *n = inode_at(s, inode);
	const unsigned mode = s->call->mode & ALLPERMS;

	if (s->call->error || IFTODT(s->call->mode) != n->type || !has_right_count(s, n))
		return false;
	if (mode != (n->kept_on == s->call->node + 1 ? n->kept_mode : n->mode) &&
	    !(mode && mode == n->former_mode && is_under_way(s, inode, n->chmod_by) &&
	      excuse(s, DIFFERENCE(CHANGE_UNDER_WAY))))
		return false;
	if (n->type == DT_REG && !is_readable(s, true)) {
		s->progress->oldest_age = 0;
		if (!n->may_be_database || is_open_here(s, inode) || !is_readable(s, true) ||
		    !excuse(s, DIFFERENCE(DATABASE_SIZE)))
			return false;
	}
	return returns(s, 0);
}

static bool truncate_found(struct step *s, unsigned inode)
{
	if (is_directory(s, inode))
		return returns(s, EISDIR);
	if (is_busy(s, inode) || is_refused_change(s, inode))
		return returns(s, s->call->error);
	if (inode_at(s, inode)->only_on)
		return !s->call->number && returns(s, 0);
	resize(s, inode, s->call->number);
	return begin_committing(s, inode);
}

static bool chmod_found(struct step *s, unsigned inode)
{
	const struct posix_call *c = s->call;
	struct posix_inode *n = inode_at(s, inode);
	const bool writes_first_content =
		n->newest != n->committed && !version_at(s, n->committed)->content.size &&
		s->history->calls[version_at(s, n->newest)->call].actor == c->actor;

	if (!returns(s, 0))
		return false;
	if (writes_first_content && may(s, DIFFERENCE(KEPT_MODE))) {
		n->kept_mode = c->mode;
		n->kept_by = 1 + c - s->history->calls;
		n->kept_on = 1 + c->node;
		*s->progress = (struct posix_progress){.phase = PHASE_LINGERING, .at[0] = inode};
		return true;
	}
	if (n->kept_on == c->node + 1)
		publish_mode(n);
	n->former_mode = n->mode;
	n->chmod_by = c - s->history->calls;
	n->mode = c->mode;
	return true;
}

/* Does the path end with one of `names`? */
static bool ends_with_one_of(const char *path, uint32_t names)
{
	return path[0] && (names & POSIX_NAME_BIT(last_name(path)[0]));
}

/* Is a program on any node renaming, removing or overwriting the file, or renaming a directory? */
static bool is_beside_change(const struct step *s, unsigned inode)
{
	const struct posix_history *h = s->history;
	const uint32_t names = inode_at(s, inode)->names;
	uint32_t directories = 0;

	for (unsigned i = TOP + 1; i < MODEL_INODES; i++)
		directories |= is_directory(s, i) ? inode_at(s, i)->names : 0;
	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++) {
		const struct posix_call *by = posix_call_has_file(c) ? &h->calls[c->file] : c;
		const bool writes = by->verb == CALL_OPEN && (by->flags & O_ACCMODE) != O_RDONLY &&
				    !posix_call_only_looks(c);

		if (!overlaps(s, c) || s->call->is_quiet ||
		    (c->error && !writes && !posix_call_met_fault(c)))
			continue;
		if (c->verb == CALL_RENAME &&
		    (ends_with_one_of(c->path, names | directories) ||
		     ends_with_one_of(c->target, exchanges(c) ? names | directories : names)))
			return true;
		if ((writes || c->verb == CALL_UNLINK || c->verb == CALL_TRUNCATE) &&
		    ends_with_one_of(by->path, names))
			return true;
	}
	return false;
}

static bool act_on_found(struct step *s)
{
	const struct posix_call *c = s->call;
	const unsigned inode = s->progress->at[0];
	struct posix_inode *n = inode_at(s, inode);

	if (!n->type && inode != TOP)
		return false; /* it has merged with another file */
	switch (c->verb) {
	case CALL_OPEN:
		return open_found(s, inode);
	case CALL_STAT:
		return stat_found(s, inode);
	case CALL_READLINK:
		return n->type == DT_LNK ? c->tag == n->link && returns(s, 0) : returns(s, EINVAL);
	case CALL_CAT:
		if (n->type != DT_REG)
			return returns(s, n->type == DT_LNK ? ELOOP : EISDIR);
		if (is_being_copied(s, inode) ||
		    is_revoked(s, n->may_be_database && is_beside_change(s, inode)))
			return returns(s, c->error);
		return end_reading(s);
	case CALL_LIST:
		if (!is_directory(s, inode))
			return returns(s, ENOTDIR);
		if (is_removed(s, inode) && got(s, ENOENT))
			return returns(s, ENOENT);
		return c->names == names_in(s, inode) && returns(s, 0);
	default:
		break;
	}
	if (n->type == DT_LNK)
		return returns(s, ENOENT);
	if (c->verb == CALL_TRUNCATE)
		return truncate_found(s, inode);
	return chmod_found(s, inode);
}

static bool leads_through(const char *path, const char *part)
{
	const size_t len = strlen(part);

	return len && !strncmp(path, part, len) && (!path[len] || path[len] == '/');
}

/* Does the path lead through a name that the rename gives to something? */
static bool leads_through_moved(const char *path, const struct posix_call *move)
{
	return leads_through(path, move->target) ||
	       (exchanges(move) && leads_through(path, move->path));
}

static bool crosses_directories(const struct posix_call *c)
{
	const size_t above = (size_t)(last_name(c->path) - c->path);

	return c->verb == CALL_RENAME && (above != (size_t)(last_name(c->target) - c->target) ||
					  strncmp(c->path, c->target, above) != 0);
}

/* Does the call use `arrival`, where another node has brought a directory from another parent by `move` or before it, and has
 * the caller's node yet to find it there? */
static bool is_unseen_move(const struct step *s, const struct posix_call *move, const char *arrival)
{
	const struct posix_history *h = s->history;
	bool has_crossed = false;

	if (move->verb != CALL_RENAME || move->node == s->call->node ||
	    !(leads_through(s->call->path, arrival) || leads_through(s->call->target, arrival)))
		return false;
	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++) {
		has_crossed |= crosses_directories(c) && !c->error && c->node != s->call->node &&
			       c->began <= s->call->ended;
		if (c->node == s->call->node && !c->error && !c->is_stale && c->ended &&
		    move->ended && c->began > move->ended && c->ended < s->call->began &&
		    leads_through(c->path, arrival))
			return false;
	}
	return has_crossed;
}

/* The kernel moves its entry of a directory to another parent only if it gets two locks at once: that of renames between
 * directories, and that of the previous parent (__d_unalias() in fs/dcache.c). */
static bool meets_moved_directory(struct step *s)
{
	const struct posix_history *h = s->history;
	bool is_locked = crosses_directories(s->call);

	if (!got(s, ESTALE))
		return false;
	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++)
		is_locked |=
			c != s->call && c->node == s->call->node && overlaps(s, c) &&
			(c->verb >= CALL_MKDIR || (c->verb == CALL_OPEN && (c->flags & O_CREAT)));
	for (unsigned i = TOP + 1; i < MODEL_INODES && is_locked; i++) {
		const struct posix_call *move = &h->calls[inode_at(s, i)->moved_by];

		if (is_directory(s, i) &&
		    (is_unseen_move(s, move, move->target) ||
		     (exchanges(move) && is_unseen_move(s, move, move->path))))
			return excuse(s, DIFFERENCE(OVERTAKEN_OPEN));
	}
	return false;
}

/* Has a database had the last name of the call's path? */
static bool has_named_database(const struct step *s)
{
	bool has_database = false;

	for (unsigned i = TOP + 1; i < MODEL_INODES; i++)
		has_database |=
			inode_at(s, i)->may_be_database &&
			(inode_at(s, i)->names & POSIX_NAME_BIT(last_name(s->call->path)[0]));
	return has_database;
}

/* A renamed database has a new inode, and the kernel may still have the previous one under the new name. */
static bool is_renamed_database(struct step *s)
{
	const struct posix_history *h = s->history;
	const bool has_database = has_named_database(s);

	for (const struct posix_call *c = h->calls; c < h->calls + h->count && has_database; c++)
		if (c->verb == CALL_RENAME && !c->error && c->began <= s->call->began &&
		    leads_through_moved(s->call->path, c))
			return true;
	return false;
}

/* Does a program open with O_TRUNC a database that it has open? That revokes its inode once (walrepl/apply/idle.h).
 * Linux tells the daemon of a close a moment late, so the program's previous call has closed nothing yet. */
static bool overwrites_own_database(const struct step *s)
{
	const struct posix_call *calls = s->history->calls, *call = s->call;
	int handles = 0, closing = 0;

	if (call->verb != CALL_OPEN || !(call->flags & O_TRUNC) || !has_named_database(s))
		return false;
	for (const struct posix_call *c = calls; c < call; c++) {
		if (c->actor != call->actor)
			continue;
		handles -= closing;
		handles += c->verb == CALL_OPEN && !c->error && !strcmp(c->path, call->path);
		closing = c->verb == CALL_CLOSE && !strcmp(calls[c->file].path, call->path);
	}
	return handles > 0;
}

/* A regular file or link stays usable after its lookup on a fresh node. A database or a directory does not. */
static bool may_lose_its_file(const struct step *s)
{
	bool may = s->call->is_stale || has_named_database(s);

	for (unsigned i = TOP + 1; i < MODEL_INODES; i++)
		may |= is_directory(s, i) &&
		       (inode_at(s, i)->names & POSIX_NAME_BIT(last_name(s->call->path)[0]));
	return may;
}

/* Does a change of `name` count against the call? */
static bool overtakes(const struct step *s, const char *name)
{
	return leads_through(s->call->path, name) &&
	       (strcmp(s->call->path, name) != 0 || may_lose_its_file(s));
}

/* May a stale node have missed an earlier change of the call's name, or the removal of another link to its file? */
static bool has_missed_a_change(const struct step *s)
{
	const struct posix_history *h = s->history;
	const char *path = s->call->path, *other = path;

	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++) {
		if (c->error || !c->ended || c->ended > s->call->began)
			continue;
		if (c->verb == CALL_LINK && !strcmp(c->target, path))
			other = c->path;
		else if (c->verb >= CALL_UNLINK && c->verb < CALL_LINK &&
			 c->node != s->call->node &&
			 (overtakes(s, c->path) || overtakes(s, c->target) ||
			  !strcmp(c->path, other)) &&
			 !has_seen(s, c))
			return true;
	}
	return false;
}

/* How many of the kernel's lookups for the call `other` can spoil. A rename onto the name can spoil two: see fusefs/ops/lookup.h. */
static unsigned lookups_spoiled_by(const struct step *s, const struct posix_call *other)
{
	const struct posix_call *calls = s->history->calls;
	const bool is_here = other->node == s->call->node;
	const bool opens_or_creates =
		s->call->verb == CALL_OPEN && (s->call->flags & (O_CREAT | O_EXCL)) == O_CREAT;

	if (other->error || !overlaps(s, other) || other->verb >= CALL_LINK ||
	    (other->verb == CALL_RENAME && !strcmp(other->path, other->target)))
		return 0;
	if (exchanges(other))
		return (is_here ? 1 : 2) *
		       (overtakes(s, other->path) || overtakes(s, other->target));
	if (is_here)
		return other->verb >= CALL_UNLINK &&
		       overtakes(s, other->verb == CALL_RENAME ? other->target : other->path);
	if (other->verb >= CALL_UNLINK)
		return overtakes(s, other->path) + 2 * overtakes(s, other->target);
	if (other->verb == CALL_CLOSE && (calls[other->file].flags & O_TRUNC))
		return overtakes(s, calls[other->file].path);
	return other->verb == CALL_SYMLINK && opens_or_creates &&
	       !strcmp(s->call->path, other->path);
}

/* A stale node refuses a writer while it applies another node's change of the name, however often the kernel asks. That change may
 * precede the call or run beside it. */
static bool is_refused_writer(const struct step *s)
{
	const struct posix_history *h = s->history;

	if (s->call->verb != CALL_OPEN || only_reads(s->call) || !s->call->is_stale)
		return false;
	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++)
		if (c->node != s->call->node && lookups_spoiled_by(s, c))
			return true;
	return has_missed_a_change(s);
}

/* The kernel repeats a call once after ESTALE. */
static bool is_overtaken(struct step *s)
{
	const struct posix_history *h = s->history;
	const enum posix_verb verb = s->call->verb;
	unsigned changes = 0;

	if (!got(s, ESTALE) ||
	    (verb != CALL_OPEN && verb != CALL_CAT && verb != CALL_TRUNCATE && verb != CALL_CHMOD &&
	     verb != CALL_LINK && (verb != CALL_STAT || !has_named_database(s))))
		return false;
	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++)
		changes += lookups_spoiled_by(s, c);
	/* A link spends the kernel's retry on its new name, if the kernel has cached that as missing (fusefs/core/name_cache.c). */
	if (changes == 1 && (is_renamed_database(s) || overwrites_own_database(s) ||
			     (s->call->is_stale && has_missed_a_change(s)) ||
			     (verb == CALL_LINK && has_named_database(s))))
		changes++;
	return (changes >= 2 || is_refused_writer(s)) && excuse(s, DIFFERENCE(OVERTAKEN_OPEN));
}

/* May the open create its file on its own node alone? Where only the leader writes, any open may while no leader is known. */
static bool may_create_late(const struct step *s)
{
	return (s->call->flags & (O_ACCMODE | O_APPEND | O_TRUNC | O_EXCL)) == O_RDWR ||
	       (s->history->has_one_writer && s->call->is_stale);
}

static bool find_file(struct step *s)
{
	const struct posix_call *c = s->call;
	const unsigned directory = s->progress->at[0];
	const bool creates = c->verb == CALL_OPEN && (c->flags & O_CREAT);
	const bool cuts =
		c->verb == CALL_TRUNCATE || (c->verb == CALL_OPEN && (c->flags & O_TRUNC));
	const unsigned name = !c->path[0]	  ? TOP
			      : cuts && !c->error ? look_up_now(s, directory, last_name(c->path)[0])
						  : look_up(s, directory, last_name(c->path)[0]);
	const unsigned inode = file_of(s, name);

	if (c->verb == CALL_OPEN && (c->flags & O_TMPFILE))
		return create_file(s, false);
	if (creates && may_create_late(s) &&
	    (c->is_stale || (!inode && !is_removed(s, directory))) &&
	    may(s, DIFFERENCE(LATE_CREATION)))
		return create_file(s, true);
	if (!inode)
		return creates && !is_removed(s, directory) ? create_file(s, false)
							    : returns(s, ENOENT);
	if (creates && (c->flags & O_EXCL))
		return returns(s, EEXIST);
	if (c->verb == CALL_CAT)
		note_reader(s, inode);
	if (c->verb == CALL_CAT || c->verb == CALL_STAT)
		begin_reading(s, inode, committed_age(s, inode));
	s->progress->phase = PHASE_ACTING;
	s->progress->at[0] = inode;
	return true;
}

/* ---- changes of names ---- */

static bool make_name(struct step *s)
{
	if (is_removed(s, s->progress->at[0]))
		return returns(s, ENOENT);
	if (find(s, s->progress->at[0], last_name(s->call->path)[0]))
		return returns(s, EEXIST);
	if (s->call->verb == CALL_MKDIR)
		create(s, DT_DIR, s->call->mode);
	else
		inode_at(s, create(s, DT_LNK, ACCESSPERMS))->link = s->call->tag;
	return returns(s, 0);
}

/* Has the caller read the file without a change by another node? The search leaves out a read on a stale node and one that met a
 * fault, so these may have found any version of any file of that name. */
static bool has_missed_change(const struct step *s, const struct posix_inode *n)
{
	for (const struct posix_call *c = s->history->calls; c < s->call; c++)
		if (c->verb == CALL_CAT && c->actor == s->call->actor &&
		    ((c->is_stale && (s->history->differences & DIFFERENCE(STALE_NODE))) ||
		     posix_call_met_fault(c)) &&
		    ends_with_one_of(c->path, n->names) && (n->changed_on & ~(1U << s->call->node)))
			return true;
	return n->missed_by & ACTOR_BIT(s->call);
}

static bool remove_name(struct step *s)
{
	const unsigned inode = find(s, s->progress->at[0], last_name(s->call->path)[0]);

	if (!inode)
		return returns(s, ENOENT);
	if (is_directory(s, inode) != (s->call->verb == CALL_RMDIR))
		return returns(s, is_directory(s, inode) ? EISDIR : ENOTDIR);
	if (names_in(s, inode))
		return returns(s, ENOTEMPTY);
	if (got(s, EBUSY) && has_missed_change(s, inode_at(s, file_of(s, inode))) &&
	    excuse(s, DIFFERENCE(CHANGED_SINCE_READ)))
		return returns(s, EBUSY);
	place(s, inode, 0, 0);
	return returns(s, 0);
}

/* Where several errors apply, POSIX allows each. Returns the call's own if it is among them; 0 if none applies. */
static int rename_error(struct step *s, unsigned moved, unsigned victim)
{
	const uint8_t *at = s->progress->at;
	const bool swaps = s->call->flags & RENAME_EXCHANGE;
	const bool replaces = moved && victim && victim != moved && !swaps;
	const struct {
		bool applies;
		int error;
	} rules[] = {
		{!moved || is_removed(s, at[1]) || (swaps && !victim), ENOENT},
		{victim && (s->call->flags & RENAME_NOREPLACE), EEXIST},
		{moved && is_within(s, at[1], moved), EINVAL},
		{swaps && victim && is_within(s, at[0], victim), EINVAL},
		{replaces && is_directory(s, moved) && !is_directory(s, victim), ENOTDIR},
		{replaces && !is_directory(s, moved) && is_directory(s, victim), EISDIR},
		{replaces && names_in(s, victim), ENOTEMPTY},
	};
	int error = 0;

	for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++)
		if (rules[i].applies && (!error || got(s, rules[i].error)))
			error = rules[i].error;
	return error;
}

/* Between the last lost write and the end of the call, has a rename or link of `path` failed, or an fsync or close of the
 * writer's descriptor? */
static bool has_reported_loss(const struct step *s, unsigned inode, const char *path)
{
	const struct posix_history *h = s->history;
	const struct posix_version *loss = version_at(s, inode_at(s, inode)->newest);
	const uint64_t written = h->calls[version_at(s, loss->previous)->call].ended;
	const unsigned lost = loss->call;
	const unsigned file = h->calls[lost].verb == CALL_OPEN ? lost : h->calls[lost].file;

	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++) {
		if (c == s->call || c->ended < written || c->began > s->call->ended)
			continue;
		if ((c->verb == CALL_FSYNC || c->verb == CALL_CLOSE) && c->file == file &&
		    posix_call_met_fault(c))
			return true;
		if (c->verb >= CALL_RENAME && c->node == s->call->node && c->error == EIO &&
		    (!strcmp(c->path, path) || (exchanges(c) && !strcmp(c->target, path))))
			return true;
	}
	return false;
}

/* A name never overtakes its data. Returns false if the file at `path` cannot get a new name now. */
static bool commit_before_name(struct step *s, unsigned inode, const char *path)
{
	const struct posix_inode *n = inode_at(s, inode);

	if (n->only_on || (has_lost_writes(s, inode) && !has_reported_loss(s, inode, path)))
		return false;
	commit_own_node(s, inode);
	return true;
}

/* Only a file from O_TMPFILE gets a name when it has none, and only once. */
static bool link_name(struct step *s)
{
	const unsigned inode = s->call->verb == CALL_LINK ? s->progress->at[0]
							  : s->script->roles[s->call->file].inode;
	const unsigned directory = s->progress->at[1];
	const char *name = last_name(s->call->target);
	struct posix_inode *n = inode_at(s, inode);
	const bool is_gone = is_removed(s, inode) && n->names;

	if (!n->type)
		return false;
	if (is_removed(s, directory) || (is_gone && got(s, ENOENT)))
		return returns(s, ENOENT);
	if (find(s, directory, name[0]))
		return returns(s, EEXIST);
	if (is_directory(s, inode))
		return returns(s, EPERM);
	if (got(s, EPERM) && n->may_be_database && is_in_use(s, inode, USE_ANYWHERE))
		return excuse(s, DIFFERENCE(BUSY_DATABASE)) && returns(s, EPERM);
	if (is_gone || !commit_before_name(s, inode, s->call->path))
		return false;
	n->may_be_database |= !n->names && strstr(name, ".db");
	*inode_at(s, s->role->inode) = (struct posix_inode){.type = n->type, .link_to = inode};
	place(s, s->role->inode, directory, name[0]);
	return returns(s, 0);
}

/* A rename of a name to itself looks the name up twice. The kernel fails it if another node puts a directory in the place of a
 * file between the two, or the reverse. `found` is what the name means now. */
static bool finds_two_types(struct step *s, unsigned found)
{
	const struct posix_history *h = s->history;
	const uint32_t name = POSIX_NAME_BIT(last_name(s->call->path)[0]);
	bool had_other_type = false, is_given = false;

	if (!found || !got(s, is_directory(s, found) ? EISDIR : ENOTDIR))
		return false;
	for (unsigned i = TOP + 1; i < MODEL_INODES; i++)
		had_other_type |= (inode_at(s, i)->names & name) &&
				  is_directory(s, i) != is_directory(s, found);
	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++) {
		const bool makes_path = c->verb == CALL_MKDIR || c->verb == CALL_SYMLINK ||
					(c->verb == CALL_OPEN && (c->flags & O_CREAT)) ||
					exchanges(c);

		is_given |= c->node != s->call->node && overlaps(s, c) &&
			    (!c->error || posix_call_met_fault(c)) &&
			    (ends_with_one_of(c->target, name) ||
			     (makes_path && ends_with_one_of(c->path, name)));
	}
	return had_other_type && is_given && excuse(s, DIFFERENCE(OVERTAKEN_OPEN));
}

/* Is another node removing or replacing the name that the call renames? */
static bool is_beside_removal_of_source(const struct step *s)
{
	const struct posix_history *h = s->history;

	for (const struct posix_call *c = h->calls; c < h->calls + h->count; c++)
		if ((c->verb == CALL_RENAME || c->verb == CALL_UNLINK) &&
		    c->node != s->call->node && overlaps(s, c) &&
		    !strcmp(c->verb == CALL_RENAME ? c->target : c->path, s->call->path))
			return true;
	return false;
}

/* A rename commits the writes of its node first. A removal that overtakes them is an error only for a database. */
static bool meets_refused_change(struct step *s, unsigned inode)
{
	EACH_FILE(f, s)
		if (f->inode == inode && f->node == s->call->node && f->written)
			return got(s, EIO) && is_beside_removal_of_source(s) &&
			       is_refused_change(s, inode);
	return false;
}

static bool rename_name(struct step *s)
{
	const uint8_t *at = s->progress->at;
	const char from = last_name(s->call->path)[0], to = last_name(s->call->target)[0];
	/* The kernel answers a rename of a name to itself from its lookups alone. */
	const bool is_same = at[0] == at[1] && from == to;
	const unsigned moved = is_same ? look_up(s, at[0], from) : find(s, at[0], from);
	const unsigned victim = is_same ? moved : find(s, at[1], to);
	const bool swaps = s->call->flags & RENAME_EXCHANGE;
	const int error = rename_error(s, moved, victim);

	if (is_same && !s->call->flags && finds_two_types(s, moved))
		return returns(s, s->call->error);
	if (is_busy(s, moved) || (swaps && is_busy(s, victim)))
		return returns(s, EBUSY);
	if (moved && meets_refused_change(s, file_of(s, moved)))
		return returns(s, EIO);
	if (!error && swaps && moved != victim && file_of(s, moved) == file_of(s, victim))
		revoke_renamed(s, moved);
	if (error || file_of(s, moved) == file_of(s, victim))
		return returns(s, error);
	if (inode_at(s, victim)->only_on ||
	    !commit_before_name(s, file_of(s, moved), s->call->path) ||
	    (swaps && !commit_before_name(s, file_of(s, victim), s->call->target)))
		return false;
	if (victim)
		place(s, victim, swaps ? at[0] : 0, swaps ? from : 0);
	place(s, moved, at[1], to);
	return returns(s, 0);
}

/* ---- paths ---- */

/* The name of the next directory to walk through, or 0. `*which`: of the path or of the target. */
static char next_directory(const struct step *s, unsigned *which)
{
	const char *const paths[] = {s->call->path, s->call->target};
	unsigned skip = s->progress->walked;

	for (*which = 0; *which < 2; ++*which)
		for (const char *name = paths[*which]; strchr(name, '/');
		     name = strchr(name, '/') + 1)
			if (!skip--)
				return name[0];
	return 0;
}

static bool walk(struct step *s, unsigned which, char name)
{
	const unsigned inode = look_up(s, s->progress->at[which], name);

	if (!is_directory(s, inode))
		return returns(s, inode_at(s, inode)->type == DT_REG ? ENOTDIR : ENOENT);
	s->progress->at[which] = inode;
	s->progress->walked++;
	return true;
}

/* link(2) finds its file before it walks to the new name. */
static bool find_source(struct step *s)
{
	const unsigned name = look_up(s, s->progress->at[0], last_name(s->call->path)[0]);

	if (!name)
		return returns(s, ENOENT);
	s->progress->at[0] = file_of(s, name);
	s->progress->phase = PHASE_LINKING;
	return true;
}

bool posix_model_step(const struct posix_script *script, unsigned call, struct posix_state *state,
		      struct posix_choices *choices)
{
	struct step s = {.script = script,
			 .history = script->history,
			 .call = &script->history->calls[call],
			 .role = &script->roles[call],
			 .state = state,
			 .progress = &state->progress[call],
			 .choices = choices};
	unsigned which;
	char name;

	choices->count = 0;
	choices->differences = s.role->is_unknown ? DIFFERENCE(UNKNOWN_OUTCOME) : 0;
	if (s.progress->phase == PHASE_LINGERING)
		return linger(&s);
	if (s.progress->phase == PHASE_COMMITTING)
		return end_committing(&s, s.progress->at[0]);
	if (posix_call_has_file(s.call) && s.call->verb != CALL_LINKAT)
		return use_file(&s);
	if (s.progress->phase == PHASE_ACTING)
		return act_on_found(&s);
	if (is_overtaken(&s) || meets_moved_directory(&s))
		return returns(&s, ESTALE);
	if (!s.progress->at[0])
		s.progress->at[0] = s.progress->at[1] = TOP;
	name = next_directory(&s, &which);
	if (s.call->verb == CALL_LINK && which && s.progress->phase == PHASE_WALKING)
		return find_source(&s);
	if (name)
		return walk(&s, which, name);
	if (s.call->verb >= CALL_LINK)
		return link_name(&s);
	if (s.call->verb == CALL_MKDIR || s.call->verb == CALL_SYMLINK)
		return make_name(&s);
	if (s.call->verb == CALL_UNLINK || s.call->verb == CALL_RMDIR)
		return remove_name(&s);
	return s.call->verb == CALL_RENAME ? rename_name(&s) : find_file(&s);
}

/* ---- the script ---- */

static bool changes_content(const struct posix_call *c)
{
	return (c->verb >= CALL_WRITE && c->verb <= CALL_FALLOCATE) || c->verb == CALL_TRUNCATE ||
	       (c->verb == CALL_OPEN && (c->flags & O_TRUNC));
}

static bool has_failed(const struct posix_call *c)
{
	if (c->verb == CALL_LINKAT)
		return posix_call_met_fault(c);
	return !c->ended || (c->error && c->error != EWOULDBLOCK && c->error != EFAULT);
}

/* Does call `index` or its descriptor fail, or its program end, before a call has made its effect final? */
static bool is_doubtful(const struct posix_history *h, unsigned index)
{
	const struct posix_call *c = &h->calls[index];
	const unsigned file = c->verb == CALL_OPEN ? index : c->file;
	const bool locks = c->verb == CALL_FLOCK && !(c->flags & LOCK_UN);

	if (changes_content(c) && posix_call_met_fault(c))
		return true;
	if (!locks && (!changes_content(c) || c->verb == CALL_TRUNCATE))
		return false;
	for (const struct posix_call *later = c + 1; later < h->calls + h->count; later++) {
		if (!posix_call_has_file(later) || later->file != file)
			continue;
		if (has_failed(later) || (locks && later->is_stale))
			return true;
		if (later->verb == CALL_CLOSE || (later->verb == CALL_FSYNC && !locks) ||
		    (locks && later->verb == CALL_FLOCK))
			return false;
	}
	return true;
}

static bool is_left_out(const struct posix_history *h, const struct posix_call *c, bool is_unknown)
{
	if (c->verb == CALL_STORE && c->error == EFAULT)
		return true;
	if (is_unknown)
		return posix_call_only_looks(c);
	if (!c->is_stale || !(h->differences & DIFFERENCE(STALE_NODE)))
		return false;
	return posix_call_only_looks(c) ||
	       (c->error && !posix_call_met_fault(c) && c->verb != CALL_CLOSE);
}

bool posix_script_make(struct posix_script *script, const struct posix_history *h)
{
	unsigned inodes = TOP, versions = 0, files = 0;

	*script = (struct posix_script){.history = h};
	for (unsigned i = 0; i < h->count; i++) {
		const struct posix_call *c = &h->calls[i];
		struct posix_role *r = &script->roles[i];

		script->actors_on[c->node] |= ACTOR_BIT(c);
		r->is_unknown =
			(h->differences & DIFFERENCE(UNKNOWN_OUTCOME)) && posix_call_met_fault(c);
		r->is_left_out = is_left_out(h, c, r->is_unknown);
		r->is_doubtful = is_doubtful(h, i);
		if (c->verb == CALL_MKDIR || c->verb == CALL_SYMLINK || c->verb >= CALL_LINK ||
		    (c->verb == CALL_OPEN && (c->flags & (O_CREAT | O_TMPFILE))))
			r->inode = ++inodes;
		if (changes_content(c))
			r->version = ++versions;
		if (changes_content(c) && r->is_doubtful) {
			r->undo = ++versions;
			r->redo = ++versions;
		}
		if (c->verb == CALL_OPEN && c->ended && !c->error)
			r->file = ++files;
		else if (posix_call_has_file(c))
			r->file = script->roles[c->file].file;
		if (inodes >= MODEL_INODES || versions >= MODEL_VERSIONS || files >= MODEL_FILES)
			return false;
	}
	return true;
}
