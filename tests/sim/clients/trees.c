/* Names and regular files follow a model.
 *
 * A tree is a few names at the top of the mount. Each may be a file, a link, or a directory with two more names. One program
 * at a time changes a tree, on any node. A call that succeeds changes the model, and a call that is refused does not. After
 * an unknown outcome the tree has two possible states. The next program waits until the Raft log has decided, and looks.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "clients/databases.h"
#include "world/net.h"

#define TOPS 3
#define GROUP 3 /* a name at the top, then the names inside it */
#define NAMES (TOPS * GROUP)
#define TREES_MAX 2
#define XATTR "user.mark"

enum kind { KIND_NONE, KIND_FILE, KIND_DIR, KIND_LINK };

struct entry {
	enum kind kind;
	struct bytes content; /* of a link: its target; shared between states, and never freed */
	bool has_any_content; /* a write has failed */
	mode_t mode;
	uint32_t xattr; /* 0: none */
};

struct state {
	struct entry entries[NAMES];
};

struct tree {
	char paths[NAMES][PATH_BYTES], mark[PATH_BYTES];
	struct state now, next;
	bool is_undecided;		 /* the tree is in state `now` or `next` */
	unsigned modes;			 /* how many were used */
	struct change last, proposed;	 /* that led to `now`, and to `next` */
	const struct sim_node *proposer; /* of `next` */
	unsigned proposer_life;
};

static struct tree trees[TREES_MAX];
static unsigned tree_count;

static bool is_top(unsigned name)
{
	return name % GROUP == 0;
}

static bool can_exist(const struct state *s, unsigned name)
{
	return is_top(name) || s->entries[name - name % GROUP].kind == KIND_DIR;
}

static bool has_children(const struct state *s, unsigned name)
{
	return is_top(name) && (s->entries[name + 1].kind || s->entries[name + 2].kind);
}

/* ---- looking ---- */

static int observe(const char *path, struct entry *out)
{
	char text[WREP_XATTR_ROOM];
	struct stat st;
	int rv = sys_stat(path, &st);

	*out = (struct entry){0};
	if (rv)
		return rv == -ENOENT || rv == -ENOTDIR ? 0 : rv;
	if (S_ISLNK(st.st_mode)) {
		out->kind = KIND_LINK;
		rv = sys_readlink(path, text);
		if (!rv)
			out->content = bytes_copy(text, strlen(text));
		return rv;
	}
	out->kind = S_ISDIR(st.st_mode) ? KIND_DIR : KIND_FILE;
	out->mode = st.st_mode & 07777;
	rv = (int)sys_getxattr(path, XATTR, text);
	if (rv < 0 && rv != -ENODATA)
		return rv;
	if (rv == sizeof(out->xattr))
		memcpy(&out->xattr, text, sizeof(out->xattr));
	return out->kind == KIND_FILE ? read_file(path, &out->content) : 0;
}

static bool matches(const struct entry *model, const struct entry *found)
{
	/* A disk error may have left an empty file on this node alone, which mount.c removes. */
	if (process_node()->failed_since && model->kind == KIND_FILE && !model->content.len &&
	    !found->kind)
		return true;
	return model->kind == found->kind && model->mode == found->mode &&
	       model->xattr == found->xattr &&
	       (model->has_any_content || bytes_are_equal(model->content, found->content));
}

static const char *difference(const struct tree *t, unsigned name, const struct entry *model,
			      const struct entry *found)
{
	static const char *const kinds[] = {"absent", "a file", "a directory", "a link"};

	return missing(
		"%s is %s (mode %o, attribute %u, %zu bytes), but the model has %s (mode %o, "
		"attribute %u, %zu bytes)",
		t->paths[name], kinds[found->kind], found->mode, found->xattr, found->content.len,
		kinds[model->kind], model->mode, model->xattr, model->content.len);
}

/* NULL if they match. */
static const char *compare(const struct tree *t, const struct state *model,
			   const struct state *found)
{
	for (unsigned i = 0; i < NAMES; i++)
		if (!matches(&model->entries[i], &found->entries[i]))
			return difference(t, i, &model->entries[i], &found->entries[i]);
	return NULL;
}

static int observe_all(const struct tree *t, struct state *out)
{
	int rv = 0;

	for (unsigned i = 0; !rv && i < NAMES; i++)
		rv = observe(t->paths[i], &out->entries[i]);
	return rv;
}

/* A commit decides every entry before it, and the applier then makes this node show them all. */
static int catch_up(const struct tree *t)
{
	int rv = sys_mkdir(t->mark, 0755);

	if (rv == -EEXIST)
		rv = sys_rmdir(t->mark);
	return rv ? rv : sys_await_applier(500);
}

/* A forwarded entry may reach the leader after its call has failed, and even after its daemon has ended. Only a commit from
 * the same node is certain to follow it. */
static bool may_still_come(const struct tree *t)
{
	if (!t->is_undecided || t->proposer == process_node())
		return false;
	if (t->proposer->life != t->proposer_life || !t->proposer->wrep)
		return sim_net_has_leftovers(t->proposer);
	return (sim_in_trouble() || sim_net_resends(t->proposer)) &&
	       wrep_delegating(t->proposer->wrep);
}

static int decide(struct tree *t)
{
	struct state found;
	int rv = may_still_come(t) ? -EAGAIN : catch_up(t);

	if (!rv)
		rv = observe_all(t, &found);
	if (rv)
		return rv;
	if (compare(t, &t->now, &found) && (!t->is_undecided || compare(t, &t->next, &found)))
		sim_finding("on node %u, %s", process_node()->index,
			    compare(t, t->is_undecided ? &t->next : &t->now, &found));
	sim_count("trees compared with their model");
	if (t->is_undecided)
		t->last = (struct change){0};
	t->now = found;
	t->is_undecided = false;
	return 0;
}

/* The last change may have been made on another node. Then this node shows it, or has an excuse. */
static bool shows_model(struct tree *t)
{
	const uint64_t began_at = history_now();
	struct state found;

	if (observe_all(t, &found))
		return false;
	if (!change_is_due(&t->last, began_at))
		return false;
	if (compare(t, &t->now, &found)) {
		change_missed("node %u is stale: %s", process_node()->index,
			      compare(t, &t->now, &found));
		return false;
	}
	sim_count("fresh reads of a tree");
	return true;
}

/* ---- changing ---- */

/* The changes set `t->next`, then call these two around their system calls. `is_valid`: the model allows the call. */
static void propose(struct tree *t, bool is_valid)
{
	if (!is_valid)
		t->next = t->now;
	t->is_undecided = true;
	t->proposer = process_node();
	t->proposer_life = t->proposer->life;
	change_begin(&t->proposed);
}

static int conclude(struct tree *t, unsigned name, bool is_valid, int rv)
{
	struct entry found;

	t->is_undecided = outcome_of_errno(rv) == OUTCOME_UNKNOWN;
	if (t->is_undecided || rv == -EROFS)
		expect_no_error(t->paths[name], strerror(-rv));
	if (rv)
		return rv;
	if (!is_valid)
		sim_finding("a call on %s has succeeded, which the model forbids", t->paths[name]);
	sim_count("changes of names and files acknowledged");
	t->now = t->next;
	t->last = t->proposed;
	change_acknowledge(&t->last);
	if (sim_one_in(2) && !observe(t->paths[name], &found) &&
	    !matches(&t->now.entries[name], &found))
		sim_finding("right after its change, %s",
			    difference(t, name, &t->now.entries[name], &found));
	return 0;
}

static void propose_write(struct tree *t, unsigned name)
{
	t->next.entries[name].has_any_content = true;
	propose(t, true);
}

/* A write that fails may leave any part of itself. */
static int conclude_write(struct tree *t, unsigned name, int rv)
{
	t->next.entries[name].has_any_content = rv != 0;
	rv = conclude(t, name, true, rv);
	t->is_undecided = rv != 0;
	return rv;
}

static size_t random_size(void)
{
	return sim_below(sim_one_in(30) ? 300000 : sim_one_in(3) ? 20000 : 300);
}

static struct bytes random_content(void)
{
	struct database like = {.page_bytes = 1024, .row_bytes_max = 5000};

	if (sim_one_in(4))
		return database_image(&like, NULL, sim_one_in(2));
	return bytes_pattern(sim_random(), sim_one_in(8) ? 0 : random_size());
}

static int write_file(struct tree *t, unsigned name)
{
	struct entry *e = &t->next.entries[name];

	if (!can_exist(&t->now, name) || e->kind > KIND_FILE)
		return -EINVAL;
	if (!e->kind)
		*e = (struct entry){.kind = KIND_FILE, .mode = 0644};
	e->content = random_content();
	propose_write(t, name);
	return conclude_write(t, name, copy_file(t->paths[name], e->content, NULL));
}

static struct bytes resized(struct bytes content, size_t len)
{
	struct bytes out = {sim_alloc(len + 1), len};

	memcpy(out.data, content.data, MIN(len, content.len));
	return out;
}

/* Appends, overwrites a part, or writes after a hole. */
static int patch_file(struct tree *t, unsigned name)
{
	struct entry *e = &t->next.entries[name];
	const size_t off = sim_one_in(2) ? e->content.len : sim_below(e->content.len + 5000);
	struct bytes part;
	int fd, rv, closed;

	if (e->kind != KIND_FILE || bytes_are_database(e->content))
		return -EINVAL;
	fd = sys_open(t->paths[name], sim_one_in(2) ? O_RDWR : O_WRONLY, 0);
	if (fd < 0)
		return fd;
	part = bytes_pattern(sim_random(), 1 + random_size());
	e->content = resized(e->content, MAX(e->content.len, off + part.len));
	memcpy(e->content.data + off, part.data, part.len);
	propose_write(t, name);
	rv = write_all(fd, part, off);
	if (!rv && sim_one_in(4)) {
		e->content = resized(e->content, sim_below(e->content.len + 100));
		rv = sys_ftruncate(fd, e->content.len);
	}
	closed = sys_close(fd);
	free(part.data);
	return conclude_write(t, name, rv ? rv : closed);
}

static int truncate_file(struct tree *t, unsigned name)
{
	struct entry *e = &t->next.entries[name];
	const size_t len = bytes_are_database(e->content) ? 0 : sim_below(2 * e->content.len + 10);

	if (e->kind != KIND_FILE)
		return -EINVAL;
	e->content = resized(e->content, len);
	propose(t, true);
	return conclude(t, name, true, sys_truncate(t->paths[name], len));
}

static int remove_name(struct tree *t, unsigned name)
{
	const enum kind kind = t->now.entries[name].kind;
	const bool is_valid = kind && !has_children(&t->now, name);

	t->next.entries[name] = (struct entry){0};
	propose(t, is_valid);
	return conclude(t, name, is_valid,
			(kind == KIND_DIR ? sys_rmdir : sys_unlink)(t->paths[name]));
}

static int make_directory(struct tree *t, unsigned name)
{
	const unsigned top = name - name % GROUP;
	const bool is_valid = !t->now.entries[top].kind;

	t->next.entries[top] = (struct entry){.kind = KIND_DIR, .mode = 0755};
	propose(t, is_valid);
	return conclude(t, top, is_valid, sys_mkdir(t->paths[top], 0755));
}

static int make_link(struct tree *t, unsigned name)
{
	const bool is_valid = can_exist(&t->now, name) && !t->now.entries[name].kind;
	char target[32];

	snprintf(target, sizeof(target), "elsewhere/%u", (unsigned)sim_below(1000000));
	t->next.entries[name] =
		(struct entry){KIND_LINK, .content = bytes_copy(target, strlen(target))};
	propose(t, is_valid);
	return conclude(t, name, is_valid, sys_symlink(target, t->paths[name]));
}

static int rename_name(struct tree *t, unsigned from)
{
	const bool is_dir = t->now.entries[from].kind == KIND_DIR;
	const unsigned to = (unsigned)(is_dir ? sim_below(TOPS) * GROUP : sim_below(NAMES));
	const unsigned flags = sim_one_in(5) ? RENAME_NOREPLACE : 0;
	const enum kind victim = t->now.entries[to].kind;
	const bool is_valid = can_exist(&t->now, to) && !has_children(&t->now, to) &&
			      (!victim || (!flags && is_dir == (victim == KIND_DIR)));
	int rv;

	if (from == to || !t->now.entries[from].kind)
		return -EINVAL;
	for (unsigned i = 0; i < (is_dir ? GROUP : 1); i++) {
		t->next.entries[to + i] = t->now.entries[from + i];
		t->next.entries[from + i] = (struct entry){0};
	}
	propose(t, is_valid);
	rv = sys_rename(t->paths[from], t->paths[to], flags);
	return conclude(t, to, is_valid, rv);
}

/* Each mode differs from the recent ones: a node that already shows a mode reports success without a commit. */
static int change_mode(struct tree *t, unsigned name)
{
	struct entry *e = &t->next.entries[name];

	if (e->kind != KIND_FILE && e->kind != KIND_DIR)
		return -EINVAL;
	e->mode = 0700 + t->modes++ % 055;
	propose(t, true);
	return conclude(t, name, true,
			sys_setattr(t->paths[name],
				    &(struct wrep_attr){.valid = WREP_ATTR_MODE, .mode = e->mode}));
}

static int change_xattr(struct tree *t, unsigned name)
{
	struct entry *e = &t->next.entries[name];
	struct wrep_xattr_wish wish = {.name = XATTR};

	if (e->kind != KIND_FILE && e->kind != KIND_DIR)
		return -EINVAL;
	e->xattr = e->xattr && sim_one_in(2) ? 0 : (uint32_t)sim_between(1, 1000000);
	if (e->xattr)
		wish = (struct wrep_xattr_wish){XATTR, &e->xattr, sizeof(e->xattr), 0};
	propose(t, true);
	return conclude(t, name, true, sys_setxattr(t->paths[name], &wish));
}

static int change_something(struct tree *t)
{
	static int (*const changes[])(struct tree *, unsigned) = {
		write_file,  write_file,  write_file,	  patch_file,	  patch_file,
		rename_name, rename_name, rename_name,	  rename_name,	  remove_name,
		remove_name, remove_name, make_directory, make_directory, truncate_file,
		make_link,   change_mode, change_xattr,
	};

	t->next = t->now;
	return ONE_OF(changes)(t, (unsigned)sim_below(NAMES));
}

static void gardener_main(void *arg)
{
	const uint64_t pace_ns = sim_one_in(2) ? 1 : 30 * SIM_MS;
	struct tree *t = arg;

	if ((t->is_undecided || sim_one_in(10) || !shows_model(t)) && decide(t))
		return;
	for (uint64_t n = sim_between(1, 25); n && !t->is_undecided && !workloads_are_ending(); n--)
		if (!change_something(t))
			process_sleep(sim_below(pace_ns));
}

/* ---- the end ---- */

static const char *takes_a_change(void *arg)
{
	struct tree *t = arg;
	const int rv = decide(t);

	if (rv)
		return missing("the tree of %s cannot be read: %s", t->paths[0], strerror(-rv));
	for (unsigned i = 0; i < 40 && !t->is_undecided; i++)
		if (!change_something(t))
			return NULL;
	return missing("the tree of %s takes no change", t->paths[0]);
}

static const char *is_current(void *arg)
{
	const struct tree *t = arg;
	struct state found;
	const int rv = observe_all(t, &found);

	if (rv)
		return missing("the tree of %s cannot be read: %s", t->paths[0], strerror(-rv));
	return compare(t, &t->now, &found);
}

static void trees_finish(void)
{
	for (unsigned i = 0; i < tree_count; i++) {
		eventually_on_each_writer(takes_a_change, &trees[i]);
		eventually_on_each_node(is_current, &trees[i]);
	}
}

static void trees_begin(void)
{
	static const char *const tops[TOPS] = {"p", "q", "r.db"};
	static const char *const inside[GROUP] = {"", "/a", "/b.db"};

	tree_count = (unsigned)sim_between(1, TREES_MAX);
	for (unsigned i = 0; i < tree_count; i++) {
		struct tree *t = &trees[i];

		for (unsigned name = 0; name < NAMES; name++)
			snprintf(t->paths[name], PATH_BYTES, "tree%u%s%s", i, tops[name / GROUP],
				 inside[name % GROUP]);
		snprintf(t->mark, PATH_BYTES, "mark%u", i);
		role_start(&(struct program){.name = "gardener", .run = gardener_main, .arg = t},
			   150 * SIM_MS, 85);
	}
}

const struct workload trees_workload = {"trees", 45, true, trees_begin, trees_finish};
