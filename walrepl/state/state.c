/* What an entry of the log does.
 *
 * In the good case a COMMIT names a database by its id, the index of the entry that created it, and the version
 * that its transaction was built on. That is the database's version, all parts came before it in its own term,
 * and its pages lead to the checksum that it names: the version grows by one.
 *
 * A CREATE may carry the first COMMIT of its file. That counts at the same index, right after the name.
 *
 * Why all nodes that have applied the same entries have the same state. Whether an entry takes effect, and what
 * it changes, depends on the state before it and on the entry's own index, term and bytes, on nothing else: no
 * clock, no file, no other node. All nodes begin with nothing, and raftlog hands them the same entries in the
 * same order. So by induction they agree behind every entry.
 *
 * Why nothing forks. Versions grow by one with each transaction that takes effect, and a transaction takes effect
 * only on the version it was built on. Two that were built on the same version (an old leader's and a new one's,
 * or a retry after an unknown outcome) can therefore never both take effect. A database that is removed and made
 * again has another id, so no entry that was meant for the former one reaches the new one. A transaction in parts
 * is of one term: its parts and its COMMIT are submitted by one leader, terms never fall along the log, and one
 * database has one open transaction at a time. So parts that were given up never mix with another transaction.
 *
 * Why an entry that is refused changes nothing. A refused COMMIT moves no version and no page sum. It ends the
 * transaction whose parts were open: its own, which has had its COMMIT, or one that this COMMIT shows to be given
 * up, as entries of one database are submitted in order. A multi-commit judges all of its members before the
 * first one moves; it takes effect if each COMMIT in it would. A name that is refused leaves the tree as it is
 * (state/name_tree.c).
 *
 * Why a call changes only what it has named. An entry finds its file by id, and its new name by a path. Its precondition says
 * what the caller's node had found: the directory and name of that id, and the directory of that path. Where the tree says
 * otherwise by now, the entry is refused, and the call is made again on what the names mean then.
 *
 * The checksum is a proof, not a rule. Where a COMMIT has to take effect, the pages that it carried must lead this
 * node to the checksum of its originator. If they do not, this node's copy differs, and it stops taking entries
 * (-EUCLEAN) before anything has moved: the databases are fetched, and the entry is delivered again.
 *
 * Why a restart leads to the same state. A manifest gives each database at some version, with the index of the
 * entry that led to it, and the names as of names_index; the log is delivered again from its snapshot on. What a
 * database has already is past: entries up to its index do not count again, and names not up to names_index. The
 * snapshot lies before the first part of any open transaction, so the rest of the log says the same as it did the
 * first time. Of multi-commits, whose members may be on both sides, the manifest says itself which took effect
 * (state/multi_list.c). Until the redo is over, pages may be newer than their version, so checksums are taken
 * from the entries; behind it the page sums must add up to them.
 */
#include "state/state.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/path.h"
#include "record/entry.h"
#include "record/manifest.h"
#include "state/multi_list.h"
#include "state/name_tree.h"
#include "state/side_names.h"
#include "state/unqueried.h"
#include "state/version.h"

struct wrep_replicated *wrep_state_new(void)
{
	struct wrep_replicated *s = calloc(1, sizeof *s);

	if (s)
		s->names = wrep_tree_new();
	if (!s || !s->names) {
		free(s);
		return NULL;
	}
	return s;
}

void wrep_state_free(struct wrep_replicated *s)
{
	if (!s)
		return;
	wrep_tree_free(s->names);
	wrep_multi_list_clear(&s->multi);
	free(s);
}

int wrep_state_restore(struct wrep_replicated *s, const struct wrep_manifest *m,
		       uint64_t last_index)
{
	s->redo_until = m->redo_until > last_index ? m->redo_until : last_index;
	s->names_index = m->names_index;
	return wrep_multi_list_adopt(&s->multi, m);
}

int wrep_state_restore_name(struct wrep_replicated *s, uint64_t id, const char *path, bool is_dir,
			    void *data)
{
	int rc = wrep_tree_add(s->names, id, path, is_dir);

	if (!rc)
		wrep_state_attach(s, id, data);
	return rc && rc != -ENOMEM ? -EBADMSG : rc;
}

int wrep_state_restore_file(struct wrep_replicated *s, const struct wrep_manifest_db *d,
			    struct wrep_version *v)
{
	int rc = wrep_state_restore_name(s, d->id, d->name, false, v);

	if (!rc && d->is_hard_link)
		rc = wrep_tree_link(s->names, d->id, d->link_to);
	return rc && rc != -ENOMEM ? -EBADMSG : rc;
}

void wrep_state_attach(struct wrep_replicated *s, uint64_t id, void *data)
{
	wrep_tree_find(s->names, id)->data = data;
}

struct wrep_version *wrep_state_version(const struct wrep_replicated *s, uint64_t id)
{
	const struct wrep_tree_node *n = wrep_tree_find(s->names, id);

	return n && !n->is_dir ? n->data : NULL;
}

/* ---- names ------------------------------------------------------------------------------------- */

static void refuse(struct wrep_name_effect *out, int error)
{
	out->verdict = WREP_REFUSED;
	out->error = error;
}

/* This entry changes no name again. */
static void leave(struct wrep_name_effect *out, int error)
{
	out->verdict = WREP_PAST;
	out->error = error;
}

/* How the tree takes it. 0 or -ENOMEM. */
static int done(struct wrep_name_effect *out, int rc)
{
	if (rc == -ENOMEM)
		return rc;
	if (rc) /* -ENOENT: the directory of the new name is gone, or has moved */
		refuse(out, rc == -ENOENT ? WREP_OUTDATED : rc);
	else
		out->verdict = WREP_TAKES_EFFECT;
	return 0;
}

static void is_about(struct wrep_name_effect *out, const struct wrep_tree_node *n)
{
	out->id = n->id;
	out->is_dir = n->is_dir;
	out->data = n->data;
}

static bool source_holds(const struct wrep_precondition *c, const struct wrep_tree_node *n)
{
	const char *name = n->parent ? n->path + strlen(n->parent->path) + 1 : n->path;

	return (n->parent ? n->parent->id : 0) == c->source_dir && !strcmp(name, c->source_name);
}

static bool target_holds(const struct wrep_tree *t, uint64_t dir_id, const char *path)
{
	const struct wrep_tree_node *dir = dir_id ? wrep_tree_find(t, dir_id) : NULL;
	const char *slash = strrchr(path, '/');

	if (!dir || !slash)
		return !dir_id && !slash;
	return strlen(dir->path) == (size_t)(slash - path) && wrep_path_is_below(path, dir->path);
}

/* 0 if the precondition of `e` holds, else what its caller is told. `n`: what `e->db_id` is, or NULL for a new name.
 *
 * The caller's kernel takes a success to be about the directories that it has looked up: it moves the one, and bars the
 * other from use. So a call is not repeated for another directory while the first lives on elsewhere. Its source name was
 * free when that one left; for its target the kernel has to look again. An exchange bars nothing, and is always repeated.
 *
 * After a restart a file may have a later version than it had at this entry. That decides alike, as for condition_holds().
 */
static int check_precondition(const struct wrep_replicated *s, const struct wrep_entry *e,
			      const struct wrep_tree_node *n)
{
	const struct wrep_precondition *c = &e->precondition;
	const struct wrep_version *v = n && !n->is_dir ? n->data : NULL;
	const struct wrep_tree_node *replaced;

	if (!c->is_set || e->type == WREP_ENTRY_XATTR) /* db/xattr.c judges that */
		return 0;
	if (n && !source_holds(c, n)) {
		if (!n->is_dir || e->exchanges)
			return WREP_OUTDATED;
		return n->was_exchanged ? -ESTALE : -ENOENT; /* an exchange frees no name */
	}
	if (v && e->type == WREP_ENTRY_UNLINK && c->version_below && v->version >= c->version_below)
		return WREP_OUTDATED;
	if (e->type == WREP_ENTRY_UNLINK || e->type == WREP_ENTRY_RMDIR)
		return 0;
	if (!target_holds(s->names, c->target_dir, e->name))
		return WREP_OUTDATED;
	replaced = c->replaced_dir && !e->exchanges ? wrep_tree_find(s->names, c->replaced_dir) : NULL;
	return replaced && strcmp(replaced->path, e->name) != 0 ? -ESTALE : 0;
}

/* Does the entry, of a level without long names, move a directory to where its paths are too long for that level? */
static bool outgrows_level(const struct wrep_entry *e, const struct wrep_tree_node *n)
{
	return e->type == WREP_ENTRY_RENAME && n->is_dir && !e->precondition.has_long_names &&
	       wrep_tree_longest_path(n) - strlen(n->path) + strlen(e->name) >
		       WREP_SHORT_PATH_MAX;
}

static int create(struct wrep_replicated *s, uint64_t index, const struct wrep_entry *e,
		  struct wrep_name_effect *out)
{
	const struct wrep_tree_node *n = wrep_tree_find(s->names, index);
	int rc;

	if (n) { /* restored: it is this entry's own */
		is_about(out, n);
		leave(out, -EEXIST);
		return 0;
	}
	if (index <= s->names_index) { /* it has been removed since */
		leave(out, -EIO);
		return 0;
	}
	n = wrep_tree_find_path(s->names, e->name);
	if (n) { /* two at once: the second finds it there */
		is_about(out, n);
		refuse(out, n->is_dir ? -EISDIR : -EEXIST);
		return 0;
	}
	rc = done(out, wrep_tree_add(s->names, index, e->name, false));
	if (out->verdict == WREP_TAKES_EFFECT && e->link_to)
		rc = done(out, wrep_tree_link(s->names, index, e->link_to));
	if (out->verdict == WREP_TAKES_EFFECT)
		is_about(out, wrep_tree_find(s->names, index));
	return rc;
}

static int make_directory(struct wrep_replicated *s, uint64_t index, const struct wrep_entry *e,
			  struct wrep_name_effect *out)
{
	const struct wrep_tree_node *n;
	int rc;

	if (index <= s->names_index) {
		n = wrep_tree_find(s->names, index);
		if (n)
			is_about(out, n);
		leave(out, -EIO);
		return 0;
	}
	n = wrep_tree_find_path(s->names, e->name);
	if (n)
		is_about(out, n);
	rc = done(out, wrep_tree_add(s->names, index, e->name, true));
	if (out->verdict == WREP_TAKES_EFFECT)
		is_about(out, wrep_tree_find(s->names, index));
	return rc;
}

static int remove_database(struct wrep_replicated *s, uint64_t index, const struct wrep_entry *e,
			   struct wrep_name_effect *out)
{
	if (out->is_dir)
		refuse(out, -ENOENT);
	else if (index <= s->names_index)
		leave(out, -EIO);
	else if (wrep_tree_find(s->names, e->db_id)->links) /* see file/shared_name.c */
		refuse(out, WREP_OUTDATED);
	else
		return done(out, wrep_tree_remove(s->names, e->db_id));
	return 0;
}

static int remove_directory(struct wrep_replicated *s, uint64_t index, const struct wrep_entry *e,
			    struct wrep_name_effect *out)
{
	if (!out->is_dir) /* no node submits that */
		refuse(out, -ENOTDIR);
	else if (index <= s->names_index)
		/* What is restored with it was there then, so it had no effect; by now it may be empty. */
		leave(out, -EIO);
	else
		return done(out, wrep_tree_remove(s->names, e->db_id));
	return 0;
}

/* After a restart the target may have been restored with a later version than it had at this entry. That decides alike:
 * versions only grow, and the target of a RENAME that took effect got no further one. */
static bool condition_holds(const struct wrep_entry *e, const struct wrep_tree_node *there)
{
	const struct wrep_rename_condition *c = &e->condition;
	const struct wrep_version *v = there && !there->is_dir && !e->exchanges ? there->data : NULL;

	if (!c->is_set)
		return true;
	return (there ? there->id : 0) == c->id && (!v || v->version <= c->version);
}

/* A file with hard links must not be replaced. And a rename between two names of one file changes nothing, unless it means to
 * remove the first name: its condition then names the hard link. A repeated request knows of the link. */
static bool overlooks_link(const struct wrep_tree *t, const struct wrep_tree_node *there,
			   const struct wrep_entry *e)
{
	const struct wrep_tree_node *n = wrep_tree_find(t, e->db_id), *file = wrep_tree_follow(t, n);

	if (!there || there == n || n->is_dir || e->keep)
		return false;
	return there->links ||
	       (wrep_tree_follow(t, there) == file && (n != file || !e->condition.is_set));
}

/* Of a directory as of a database. */
static int rename_any(struct wrep_replicated *s, uint64_t index, const struct wrep_entry *e,
		      struct wrep_name_effect *out)
{
	struct wrep_tree_node *there = wrep_tree_find_path(s->names, e->name);
	void *data = there ? there->data : NULL;
	int rc;

	if (index <= s->names_index) {
		leave(out, -EIO);
		return 0;
	}
	if (!condition_holds(e, there)) {
		refuse(out, e->exchanges ? WREP_OUTDATED : -ESTALE);
		return 0;
	}
	if (e->exchanges)
		return done(out,
			    wrep_tree_exchange(s->names, wrep_tree_find(s->names, e->db_id), there));
	if (overlooks_link(s->names, there, e)) {
		refuse(out, WREP_OUTDATED);
		return 0;
	}
	rc = wrep_tree_rename(s->names, e->db_id, e->name, e->keep, &out->replaced);
	if (rc == 0) { /* it is called so already */
		refuse(out, 0);
		return 0;
	}
	if (out->replaced)
		out->replaced_data = data;
	return done(out, rc < 0 ? rc : 0);
}

/* Attributes are set once more where they may have been before: an own transaction may have overtaken them. */
static int set_attributes(struct wrep_replicated *s, uint64_t index, const struct wrep_entry *e,
			  struct wrep_name_effect *out)
{
	const struct wrep_version *v = out->is_dir ? NULL : out->data;

	out->verdict = v && index <= v->index ? WREP_PAST : WREP_TAKES_EFFECT;
	return 0;
}

/* As wrep_side_names_judge(). `n`: what `e->db_id` is, or NULL for a new name. */
static int check_side_names(struct wrep_replicated *s, uint64_t index, const struct wrep_entry *e,
			    const struct wrep_tree_node *n)
{
	const bool has_target = !n || e->type == WREP_ENTRY_RENAME;
	const struct wrep_tree_node *from = n ? wrep_side_names_base(s, n->path) : NULL;
	const struct wrep_tree_node *to = has_target ? wrep_side_names_base(s, e->name) : NULL;
	const struct wrep_tree_node *other =
		has_target && e->exchanges ? wrep_tree_find_path(s->names, e->name) : NULL;
	const bool bars_other = n && other && wrep_side_names_bar_name(s, e, other, n->path);

	s->beside[0] = from ? from->id : 0;
	s->beside[1] = to ? to->id : 0;
	if (!has_target)
		return 0;
	if (e->type == WREP_ENTRY_CREATE && e->link_to)
		n = wrep_tree_find(s->names, e->link_to);
	return wrep_side_names_judge(s, index,
				     bars_other || wrep_side_names_bar_name(s, e, n, e->name));
}

/* Has the file of the name `n` a version above `limit`, and does it outlive the entry? `moves`: so does the name. */
static bool survivor_is_newer(const struct wrep_tree *t, const struct wrep_tree_node *n, bool moves,
			      uint64_t limit)
{
	const struct wrep_tree_node *file = n && !n->is_dir ? wrep_tree_follow(t, n) : NULL;
	const struct wrep_version *v = file && (moves || file != n) ? file->data : NULL;

	return v && v->version > limit;
}

/* The limits on the versions of files that are exchanged, or have other names. Those get further versions, which a replay may meet.
 * So the manifest lists the refusals, as for side names. That also holds for an unqueried file, whose repeated request
 * finds the mark. 0, WREP_OUTDATED or -ENOMEM. */
static int check_survivors(struct wrep_replicated *s, uint64_t index, const struct wrep_entry *e,
			   const struct wrep_tree_node *n)
{
	const uint64_t below = e->precondition.version_below;
	const bool is_outdated =
		(below && survivor_is_newer(s->names, n, e->type == WREP_ENTRY_RENAME, below - 1)) ||
		survivor_is_newer(s->names, wrep_tree_find(s->names, e->condition.id), e->exchanges,
				  e->condition.version);
	const int rc = wrep_side_names_judge(s, index, is_outdated || wrep_unqueried_bars_name(s, e));

	return rc == -EPERM ? WREP_OUTDATED : rc;
}

int wrep_state_change_names(struct wrep_replicated *s, uint64_t index, const struct wrep_entry *e,
			    struct wrep_name_effect *out)
{
	static int (*const rules[])(struct wrep_replicated *, uint64_t, const struct wrep_entry *,
				    struct wrep_name_effect *) = {
		[WREP_ENTRY_UNLINK] = remove_database, [WREP_ENTRY_SETATTR] = set_attributes,
		[WREP_ENTRY_XATTR] = set_attributes,   [WREP_ENTRY_RMDIR] = remove_directory,
		[WREP_ENTRY_RENAME] = rename_any,      [WREP_ENTRY_CREATE] = create,
		[WREP_ENTRY_MKDIR] = make_directory,
	};
	const bool makes = e->type == WREP_ENTRY_CREATE || e->type == WREP_ENTRY_MKDIR;
	const bool is_past = index <= s->names_index;
	const struct wrep_tree_node *n = makes ? NULL : wrep_tree_find(s->names, e->db_id);
	int error = 0;

	*out = (struct wrep_name_effect){.id = makes ? 0 : e->db_id,
					 .is_dir = e->type == WREP_ENTRY_MKDIR};
	if (n)
		is_about(out, n);
	if (!makes && !n)
		error = WREP_OUTDATED;
	else if (!is_past)
		error = check_precondition(s, e, n);
	if (!error && !is_past && outgrows_level(e, n))
		error = -ENAMETOOLONG;
	if (!error && !is_past)
		error = check_side_names(s, index, e, n);
	if (!error && !is_past)
		error = check_survivors(s, index, e, n);
	if (error == -ENOMEM)
		return error;
	if (error == -EPERM && e->type == WREP_ENTRY_CREATE && !e->link_to) /* the repeated call makes a side file */
		error = WREP_OUTDATED;
	if (error && is_past) /* it may be this entry that removed it */
		leave(out, -EIO);
	else if (error)
		refuse(out, error);
	return error ? 0 : rules[e->type](s, index, e, out);
}

/* ---- transactions ------------------------------------------------------------------------------ */

/* Does the checksum that the entry leads to hold here? Until a restored database is verified, what its
 * pages count is not known: it is taken from the entry. */
static bool checksum_holds(const struct wrep_replicated *s, uint64_t index, struct wrep_change *c)
{
	if (c->v->without_sums || (c->v->unverified && index <= s->redo_until))
		return true;
	/* The redo was over with the entry before. Hashes that do not add up are lost, which the proof reports. */
	return !wrep_version_verify(c->v) || c->sum == c->e.checksum;
}

/* All of them are to take effect: does that lead where the entry says? 0, -EUCLEAN, -EBADMSG, -ENOMEM. */
static int preview_all(struct wrep_replicated *s, uint64_t index, struct wrep_change *changes,
		       uint32_t count, const struct wrep_change **bad)
{
	int rc = 0;

	for (uint32_t i = 0; i < count && !rc; i++) {
		struct wrep_change *c = &changes[i];

		if (!wrep_change_concerns(c))
			continue;
		if (c->holds)
			rc = wrep_version_preview(c);
		if (!rc && (!c->holds || !checksum_holds(s, index, c))) {
			*bad = c;
			rc = -EUCLEAN;
		}
	}
	return rc;
}

/* Do they all hold, as far as it is to be judged here? */
static bool judge_all(struct wrep_log_position at, struct wrep_change *changes, uint32_t count)
{
	bool hold = true;

	for (uint32_t i = 0; i < count; i++) {
		struct wrep_change *c = &changes[i];

		if (wrep_change_concerns(c))
			wrep_version_judge(c, at.term);
		hold = hold && c->holds;
	}
	return hold;
}

static int take_effect(struct wrep_replicated *s, uint64_t index, struct wrep_change *changes,
		       uint32_t count, const struct wrep_change **bad)
{
	int rc = preview_all(s, index, changes, count, bad);

	for (uint32_t i = 0; i < count && !rc; i++)
		if (wrep_change_concerns(&changes[i]))
			rc = wrep_version_take_effect(&changes[i], index);
	return rc ? rc : WREP_TAKES_EFFECT;
}

/* The content of a CREATE. A manifest may name the file without it, at version 0. */
static int commit_first(struct wrep_replicated *s, struct wrep_log_position at,
			struct wrep_change *c)
{
	const struct wrep_change *bad;
	int rc;

	wrep_version_judge(c, at.term);
	c->v->index = at.index - 1;
	rc = take_effect(s, at.index, c, 1, &bad);
	c->v->index = at.index;
	return rc;
}

int wrep_state_commit(struct wrep_replicated *s, struct wrep_log_position at, struct wrep_change *c)
{
	const struct wrep_change *bad;
	int rc;

	if (c->v && at.index == c->e.db_id && !c->v->version)
		return commit_first(s, at, c);
	if (c->v && at.index <= c->v->index) {
		c->past = true;
		return WREP_PAST;
	}
	if (!judge_all(at, c, 1))
		return WREP_REFUSED;
	rc = wrep_side_names_judge(s, at.index,
				   wrep_side_names_bar_commit(s, c) || wrep_unqueried_bars_commit(c));
	if (rc)
		return rc == -EPERM ? WREP_REFUSED : rc;
	return take_effect(s, at.index, c, 1, &bad);
}

int wrep_state_multi_commit(struct wrep_replicated *s, struct wrep_log_position at,
			    struct wrep_change *changes, uint32_t count,
			    const struct wrep_change **bad)
{
	bool effect, news = false;
	int rc;

	for (uint32_t i = 0; i < count; i++) {
		changes[i].past = changes[i].v && at.index <= changes[i].v->index;
		news = news || !changes[i].past;
	}
	if (!news)
		return WREP_PAST;
	effect = judge_all(at, changes, count);
	for (uint32_t i = 0; i < count && effect; i++)
		effect = !wrep_side_names_bar_commit(s, &changes[i]);
	if (at.index <= s->multi.judged_until)
		effect = wrep_multi_list_has(&s->multi, at.index);
	if (!effect)
		return WREP_REFUSED;
	rc = take_effect(s, at.index, changes, count, bad);
	if (rc == WREP_TAKES_EFFECT && wrep_multi_list_add(&s->multi, at.index) < 0)
		return -ENOMEM;
	return rc;
}
