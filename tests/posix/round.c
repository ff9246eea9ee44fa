/* See round.h. Each round concentrates on a few paths and a few kinds of call, so that its programs collide. */
#include "posix/round.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/uio.h>
#include <xxhash.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define DESCRIPTORS 2	/* of one actor */
#define RACING_CALLS 36 /* of all actors together, without their last closes */
#define WARMING_PASSES 3
#define LINK_PREFIX "nowhere/"

static const char *const all_names[] = {"a", "b", "c.db", "d"};
static const char tags[] = "abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQR";

struct descriptor {
	bool is_open, is_locked;
	int fd;
	unsigned opened_by; /* the index of the call */
};

struct actor {
	struct posix_round *round;
	const struct posix_system *sys;
	unsigned number, node;
	uint64_t random;
	bool is_quiet, has_met_fault;
	struct descriptor descriptors[DESCRIPTORS];
};

/* SplitMix64 */
static unsigned below(uint64_t *random, uint64_t bound)
{
	uint64_t z = *random += 0x9e3779b97f4a7c15;

	z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
	z = (z ^ z >> 27) * 0x94d049bb133111eb;
	return (z ^ z >> 31) % bound;
}

static bool one_in(struct actor *a, unsigned n)
{
	return !below(&a->random, n);
}

/* ---- making and recording a call ---- */

/* What `PRAGMA page_size=1024; PRAGMA user_version=TAG` leaves: see "Database File Format", sections 1.3 and 1.6. */
static void make_database(char tag, char image[POSIX_DATABASE_BYTES])
{
	static const char header[] = "SQLite format 3\0\4\0\1\1\0\100\40\40";

	memset(image, 0, POSIX_DATABASE_BYTES);
	memcpy(image, header, sizeof(header));
	image[27] = image[95] = image[63] = tag; /* the change counter, twice; user_version */
	image[31] = 1;				 /* pages */
	image[100] = 13;			 /* an empty table */
	image[105] = POSIX_DATABASE_BYTES >> 8;
}

static int read_content(const struct posix_system *sys, int fd, struct posix_content *content)
{
	char data[2 * POSIX_DATABASE_BYTES + 64], image[POSIX_DATABASE_BYTES];
	const ssize_t size = sys->pread(fd, data, sizeof(data), 0);

	if (size < 0)
		return (int)size;
	content->size = size;
	if (size <= POSIX_TEXT_MAX) {
		memcpy(content->bytes, data, size);
		return 0;
	}
	make_database(size == POSIX_DATABASE_BYTES ? data[63] : 0, image);
	if (size == POSIX_DATABASE_BYTES && !memcmp(data, image, size))
		content->bytes[0] = data[63];
	else
		snprintf(content->bytes, sizeof(content->bytes), "%08x",
			 (unsigned)XXH3_64bits(data, size));
	return 0;
}

static int written(ssize_t result, size_t len)
{
	return result < 0 ? (int)result : (size_t)result == len ? 0 : -EMSGSIZE;
}

static int call_on_file(const struct posix_system *sys, struct posix_call *c, int fd)
{
	char image[POSIX_DATABASE_BYTES];

	switch (c->verb) {
	case CALL_WRITE:
		return written(sys->pwrite(fd, &c->tag, 1, c->number, c->flags), 1);
	case CALL_COPY:
		make_database(c->tag, image);
		return written(sys->pwrite(fd, image, sizeof(image), 0, 0), sizeof(image));
	case CALL_STORE:
		return sys->store(fd, c->tag);
	case CALL_FTRUNCATE:
		return sys->ftruncate(fd, c->number);
	case CALL_FALLOCATE:
		return sys->fallocate(fd, c->number);
	case CALL_READ:
		return read_content(sys, fd, &c->content);
	case CALL_FLOCK:
		return sys->flock(fd, c->flags);
	case CALL_FSYNC:
		return sys->fsync(fd);
	case CALL_LINKAT:
		return sys->linkat(fd, c->target);
	default:
		return sys->close(fd);
	}
}

static int look(const struct posix_system *sys, struct posix_call *c)
{
	char target[sizeof(LINK_PREFIX) + 8] = "";
	struct stat st = {0};
	int fd, rv;

	switch (c->verb) {
	case CALL_CAT:
		if ((fd = sys->open(c->path, O_RDONLY | O_NOFOLLOW, 0)) < 0)
			return fd;
		rv = read_content(sys, fd, &c->content);
		sys->close(fd);
		return rv;
	case CALL_STAT:
		rv = sys->lstat(c->path, &st);
		c->mode = st.st_mode;
		c->content.size = S_ISREG(st.st_mode) ? st.st_size : 0;
		c->other_names = rv || S_ISDIR(st.st_mode) ? 0 : (int)st.st_nlink - 1;
		return rv;
	case CALL_READLINK:
		rv = sys->readlink(c->path, target, sizeof(target));
		c->tag = strlen(target) == sizeof(LINK_PREFIX) ? target[strlen(LINK_PREFIX)] : '?';
		return rv;
	default:
		return sys->list(c->path[0] ? c->path : ".", &c->names);
	}
}

static int call_on_path(const struct posix_system *sys, struct posix_call *c)
{
	char target[sizeof(LINK_PREFIX) + 1];

	switch (c->verb) {
	case CALL_OPEN:
		return sys->open(c->path[0] ? c->path : ".", c->flags | O_NOFOLLOW, c->mode);
	case CALL_CHMOD:
		return sys->chmod(c->path, c->mode);
	case CALL_TRUNCATE:
		return sys->truncate(c->path, c->number);
	case CALL_MKDIR:
		return sys->mkdir(c->path, c->mode);
	case CALL_SYMLINK:
		snprintf(target, sizeof(target), LINK_PREFIX "%c", c->tag);
		return sys->symlink(target, c->path);
	case CALL_UNLINK:
		return sys->unlink(c->path);
	case CALL_RMDIR:
		return sys->rmdir(c->path);
	case CALL_RENAME:
		return sys->rename(c->path, c->target, c->flags);
	case CALL_LINK:
		return sys->link(c->path, c->target);
	default:
		return look(sys, c);
	}
}

/* Records the call before it makes it, because the process may not survive it. `d`: its descriptor, or the one that it opens. */
static const struct posix_call *perform(struct actor *a, struct posix_call call, const char *path,
					struct descriptor *d)
{
	struct posix_history *h = &a->round->history;
	const uint64_t period = a->sys->fresh_period ? a->sys->fresh_period() : 0;
	const unsigned index = __atomic_fetch_add(&h->count, 1, __ATOMIC_SEQ_CST);
	struct posix_call *c = &h->calls[index];
	int rv;

	assert(index < POSIX_CALLS_MAX);
	call.node = a->node;
	call.actor = a->number;
	call.is_quiet = a->is_quiet;
	call.file = posix_call_has_file(&call) ? d->opened_by : 0;
	if (call.verb == CALL_SYMLINK || (call.verb >= CALL_WRITE && call.verb <= CALL_STORE))
		call.tag = tags[__atomic_fetch_add(&a->round->tags, 1, __ATOMIC_SEQ_CST) %
				strlen(tags)];
	snprintf(call.path, sizeof(call.path), "%s", path);
	call.is_stale = a->sys->fresh_period; /* until it returns */
	call.began = a->sys->now();
	*c = call;
	rv = posix_call_has_file(c) ? call_on_file(a->sys, c, d->fd) : call_on_path(a->sys, c);
	c->error = rv < 0 ? -rv : 0;
	c->ended = a->sys->now();
	c->is_stale = c->is_stale && (!period || period != a->sys->fresh_period());
	a->has_met_fault |= posix_call_met_fault(c);
	if (c->verb == CALL_OPEN)
		*d = (struct descriptor){rv >= 0, false, rv, index};
	if (c->verb == CALL_CLOSE)
		d->is_open = d->is_locked = false;
	if (c->verb == CALL_FLOCK)
		d->is_locked = !rv && !(c->flags & LOCK_UN);
	return c;
}

static unsigned any_mode(struct actor *a)
{
	return 0700 | below(&a->random, a->round->mode_count);
}

static const struct posix_call *on_path(struct actor *a, enum posix_verb verb, const char *path)
{
	return perform(a, (struct posix_call){.verb = verb, .mode = any_mode(a)}, path,
		       &(struct descriptor){0});
}

static void on_file(struct actor *a, enum posix_verb verb, struct descriptor *d)
{
	if (d->is_open)
		perform(a, (struct posix_call){.verb = verb}, "", d);
}

static void open_with(struct actor *a, const char *path, int flags, struct descriptor *d)
{
	const unsigned mode = any_mode(a);

	perform(a, (struct posix_call){.verb = CALL_OPEN, .flags = flags, .mode = mode}, path, d);
}

/* ---- the plan ---- */

static void plan_paths(struct posix_round *r, uint64_t *random, bool is_about_names)
{
	const bool is_nested = is_about_names ? below(random, 3) : !below(random, 6);

	r->path_count =
		is_about_names ? 2 + below(random, POSIX_PATHS_MAX - 1) : 1 + below(random, 2);
	for (unsigned i = 0; i < r->path_count; i++) {
		const char *name = all_names[below(random, COUNT(all_names))];
		const char *parent = all_names[below(random, 2)];

		if (!r->has_databases && strchr(name, '.'))
			name = all_names[0];
		if (is_nested && below(random, 2))
			snprintf(r->paths[i], POSIX_PATH_BYTES, "%s/%s", parent, name);
		else
			snprintf(r->paths[i], POSIX_PATH_BYTES, "%s", name);
	}
}

/* A third of the rounds of each theme have hard links, files without a name, or many exchanges. */
static void plan_links(struct posix_round *r, uint64_t *random, uint32_t without)
{
	r->exchange_odds = 12;
	if (below(random, 3))
		return;
	if (below(random, 2))
		r->exchange_odds = 2;
	if (below(random, 4) && !(without >> CALL_LINK & 1))
		r->weights[CALL_LINK] = 5;
	if (below(random, 2) && !(without >> CALL_LINKAT & 1))
		r->weights[CALL_LINKAT] = 3;
}

void posix_round_plan(struct posix_round *r, uint64_t seed, unsigned node_count, uint32_t without)
{
	/* In the order of enum posix_verb. */
	static const uint8_t themes[][CALL_LINK] = {
		{3, 3, 3, 0, 0, 0, 1, 0, 0, 4, 2, 2, 1, 2, 1, 0, 1, 1, 4, 1, 8}, /* names */
		{1, 1, 1, 0, 0, 0, 0, 0, 0, 4, 0, 2, 0, 2, 1, 0, 5, 1, 2, 4, 6}, /* directories */
		{4, 8, 3, 2, 2, 1, 4, 0, 2, 4, 3, 2, 0, 0, 1, 1, 0, 0, 0, 0, 0}, /* contents */
		{3, 4, 0, 2, 1, 0, 4, 9, 0, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}, /* locks */
		{4, 4, 3, 1, 1, 1, 2, 2, 1, 4, 2, 2, 1, 1, 1, 1, 1, 1, 2, 1, 3}, /* all */
	};
	static const uint64_t pauses_ns[] = {0, 0, 300000, 3000000};
	uint64_t random = seed;
	const uint8_t *theme = themes[below(&random, COUNT(themes))];
	const unsigned first = below(&random, node_count);

	memset(r, 0, sizeof(*r));
	r->seed = seed;
	r->mode_count = 0100;
	r->actor_count = 2 + below(&random, POSIX_ACTORS_MAX - 1);
	r->calls_each = 1 + below(&random, RACING_CALLS / r->actor_count);
	r->pause_ns = pauses_ns[below(&random, COUNT(pauses_ns))];
	r->has_databases = !below(&random, 3) && !(without >> CALL_COPY & 1);
	r->node_of[0] = below(&random, node_count);
	for (unsigned i = 1; i <= r->actor_count; i++)
		r->node_of[i] = (first + i) % node_count;
	for (unsigned verb = 0; verb < CALL_LINK; verb++)
		if (verb == CALL_OPEN || verb == CALL_CLOSE ||
		    (below(&random, 5) && !(without >> verb & 1)))
			r->weights[verb] = theme[verb];
	if (!r->has_databases)
		r->weights[CALL_COPY] = 0;
	plan_paths(r, &random, theme[CALL_RENAME]);
	plan_links(r, &random, without);
}

void posix_round_confine(struct posix_round *r, unsigned leader)
{
	r->history.has_one_writer = true;
	for (unsigned i = 0; i <= r->actor_count; i++)
		if (i % 3 != 2)
			r->node_of[i] = leader;
}

static struct actor actor_of(struct posix_round *r, const struct posix_system *sys, unsigned number,
			     unsigned node)
{
	return (struct actor){.round = r,
			      .sys = sys,
			      .number = number,
			      .node = node,
			      .random = XXH3_64bits_withSeed(&number, sizeof(number), r->seed)};
}

/* ---- the programs ---- */

void posix_round_furnish(struct posix_round *r, const struct posix_system *sys)
{
	struct actor a = actor_of(r, sys, 0, r->node_of[0]);
	struct descriptor *d = &a.descriptors[0];
	char parent[] = "?";

	for (unsigned i = 0; i < r->path_count && !a.has_met_fault; i++)
		if (r->paths[i][1] == '/' && r->paths[i][0] != parent[0]) {
			parent[0] = r->paths[i][0];
			on_path(&a, CALL_MKDIR, parent);
		}
	for (unsigned i = 0; i < r->path_count && !a.has_met_fault; i++) {
		if (one_in(&a, 4) || (r->history.has_one_writer && one_in(&a, 2)))
			continue;
		if (below(&a.random, 8) < r->weights[CALL_MKDIR]) {
			on_path(&a, CALL_MKDIR, r->paths[i]);
			continue;
		}
		if (i && r->weights[CALL_LINK] && one_in(&a, 2)) {
			struct posix_call call = {.verb = CALL_LINK};

			strcpy(call.target, r->paths[i]);
			perform(&a, call, r->paths[i - 1], d);
			continue;
		}
		open_with(&a, r->paths[i], O_WRONLY | O_CREAT | O_EXCL, d);
		if (r->has_databases && !one_in(&a, 3))
			on_file(&a, CALL_COPY, d);
		else if (!one_in(&a, 6))
			on_file(&a, CALL_WRITE, d);
		on_file(&a, CALL_CLOSE, d);
	}
}

static const char *any_path(struct actor *a)
{
	return a->round->paths[below(&a->random, a->round->path_count)];
}

static int any_open_flags(struct actor *a)
{
	static const int modes[] = {O_RDONLY, O_WRONLY, O_RDWR, O_RDWR};
	static const int extras[] = {O_SYNC, O_DSYNC, O_NOATIME, O_NONBLOCK};
	int flags = modes[below(&a->random, COUNT(modes))];

	if (one_in(a, 2))
		flags |= one_in(a, 3) ? O_CREAT | O_EXCL : O_CREAT;
	if ((flags & O_ACCMODE) != O_RDONLY)
		flags |= (one_in(a, 4) ? O_TRUNC : 0) | (one_in(a, 3) ? O_APPEND : 0);
	return one_in(a, 3) ? flags | extras[below(&a->random, COUNT(extras))] : flags;
}

/* As cp does. */
static void copy_database(struct actor *a, struct descriptor *d)
{
	on_file(a, CALL_CLOSE, d);
	open_with(a, any_path(a), O_WRONLY | O_CREAT | (one_in(a, 2) ? O_EXCL : O_TRUNC), d);
	on_file(a, CALL_COPY, d);
	on_file(a, CALL_CLOSE, d);
}

/* Writes a file without a name, unless `d` was opened so, and gives it one. The descriptor stays open. */
static void link_unnamed(struct actor *a, struct descriptor *d)
{
	struct posix_call call = {.verb = CALL_LINKAT};

	if (!d->is_open || !(a->round->history.calls[d->opened_by].flags & O_TMPFILE)) {
		on_file(a, CALL_CLOSE, d);
		open_with(a, "", O_RDWR | O_TMPFILE, d);
		if (!one_in(a, 4))
			on_file(a, a->round->has_databases && one_in(a, 2) ? CALL_COPY : CALL_WRITE,
				d);
	}
	strcpy(call.target, any_path(a));
	if (d->is_open)
		perform(a, call, "", d);
}

/* A program waits for a lock only while it holds none, so none waits for ever. */
static int any_lock(struct actor *a, const struct descriptor *d)
{
	const int access = a->round->history.calls[d->opened_by].flags & O_ACCMODE;
	const int kind = a->round->lock_kind;
	bool may_wait = one_in(a, 2), is_shared;

	for (unsigned i = 0; i < DESCRIPTORS; i++)
		may_wait &= !a->descriptors[i].is_locked;
	if (d->is_locked)
		return LOCK_UN | kind;
	is_shared = kind && access != O_RDWR ? access == O_RDONLY : one_in(a, 4);
	return (is_shared ? LOCK_SH : LOCK_EX) | (may_wait ? 0 : LOCK_NB) | kind;
}

static void use_descriptor(struct actor *a, enum posix_verb verb, struct descriptor *d)
{
	const int flags = a->round->history.calls[d->opened_by].flags;
	struct posix_call call = {.verb = verb};

	if (verb <= CALL_FALLOCATE && (flags & O_ACCMODE) == O_RDONLY)
		call.verb = CALL_READ;
	else if (verb == CALL_READ && (flags & O_ACCMODE) == O_WRONLY)
		call.verb = CALL_WRITE;
	else if (verb == CALL_STORE && (flags & (O_ACCMODE | O_APPEND)) != O_RDWR)
		call.verb = CALL_WRITE;
	if (call.verb == CALL_WRITE && one_in(a, 8))
		call.flags = RWF_DSYNC;
	if (call.verb == CALL_FLOCK)
		call.flags = any_lock(a, d);
	call.number = below(&a->random, 4) + (call.verb == CALL_FALLOCATE);
	perform(a, call, "", d);
}

static void use_path(struct actor *a, enum posix_verb verb)
{
	struct posix_call call = {.verb = verb, .mode = any_mode(a)};
	char path[POSIX_PATH_BYTES];

	snprintf(path, sizeof(path), "%s", any_path(a));
	if (verb == CALL_LIST && !one_in(a, 4))
		path[path[1] == '/'] = 0; /* its directory */
	if (verb == CALL_TRUNCATE)
		call.number = below(&a->random, 3);
	if (verb == CALL_RENAME || verb == CALL_LINK)
		for (unsigned i = 0; i < 3 && (!i || !strcmp(call.target, path)); i++)
			snprintf(call.target, sizeof(call.target), "%s", any_path(a));
	if (verb == CALL_RENAME && one_in(a, 4))
		call.flags = RENAME_NOREPLACE;
	else if (verb == CALL_RENAME && one_in(a, a->round->exchange_odds))
		call.flags = RENAME_EXCHANGE;
	perform(a, call, path, &(struct descriptor){0});
}

static enum posix_verb any_verb(struct actor *a)
{
	static const enum posix_verb looks[] = {CALL_CAT, CALL_STAT, CALL_LIST};
	const uint8_t *weights = a->round->weights;
	unsigned sum = 0, verb = 0;

	if (a->round->history.has_one_writer && a->node != a->round->node_of[0])
		return looks[below(&a->random, COUNT(looks))];
	for (unsigned i = 0; i < CALL_VERBS; i++)
		sum += weights[i];
	for (unsigned n = below(&a->random, sum); n >= weights[verb]; verb++)
		n -= weights[verb];
	return verb;
}

/* A process loses its POSIX locks on a file with any descriptor that it closes. With only one, they are like the other kinds. */
static bool has_one_descriptor(const struct actor *a)
{
	return a->round->lock_kind == POSIX_PROCESS_LOCK;
}

void posix_round_act(struct posix_round *r, const struct posix_system *sys, unsigned actor)
{
	struct actor a = actor_of(r, sys, actor, r->node_of[actor]);

	for (unsigned calls = 0; calls < r->calls_each && !a.has_met_fault; calls++) {
		const struct posix_call call = {.verb = any_verb(&a)};
		struct descriptor *d = &a.descriptors[one_in(&a, 5) && !has_one_descriptor(&a)];

		if (r->pause_ns)
			sys->pause(below(&a.random, r->pause_ns));
		if (call.verb == CALL_COPY) {
			copy_database(&a, d);
			calls += 2;
		} else if (call.verb == CALL_LINKAT) {
			link_unnamed(&a, d);
			calls += 2;
		} else if (call.verb == CALL_CAT && d->is_locked && has_one_descriptor(&a)) {
			use_descriptor(&a, CALL_READ, d);
		} else if (call.verb != CALL_OPEN && !posix_call_has_file(&call)) {
			use_path(&a, call.verb);
		} else if (!d->is_open) {
			open_with(&a, any_path(&a), any_open_flags(&a), d);
		} else {
			use_descriptor(&a, call.verb == CALL_OPEN ? CALL_CLOSE : call.verb, d);
		}
	}
	for (unsigned i = 0; i < DESCRIPTORS; i++)
		on_file(&a, CALL_CLOSE, &a.descriptors[i]);
}

/* ---- the end ---- */

void posix_note_name(uint32_t *names, const char *name)
{
	uint32_t bit = POSIX_STRANGE_NAME;

	for (size_t i = 0; i < COUNT(all_names); i++)
		if (!strcmp(name, all_names[i]) && !(*names & POSIX_NAME_BIT(name[0])))
			bit = POSIX_NAME_BIT(name[0]);
	*names |= bit;
}

/* Returns false if the path would be too long. */
static bool join(char path[POSIX_PATH_BYTES], const char *directory, const char *name)
{
	return snprintf(path, POSIX_PATH_BYTES, "%s%s%s", directory, directory[0] ? "/" : "",
			name) < POSIX_PATH_BYTES;
}

static void read_directory(struct actor *a, const char *directory)
{
	const uint32_t names = on_path(a, CALL_LIST, directory)->names;
	char path[POSIX_PATH_BYTES];

	for (size_t i = 0; i < COUNT(all_names) && !a->has_met_fault; i++) {
		const struct posix_call *found;

		if (!(names & POSIX_NAME_BIT(all_names[i][0])) ||
		    !join(path, directory, all_names[i]))
			continue;
		found = on_path(a, CALL_STAT, path);
		if (S_ISDIR(found->mode))
			read_directory(a, path);
		else if (!found->error)
			on_path(a, S_ISLNK(found->mode) ? CALL_READLINK : CALL_CAT, path);
	}
}

bool posix_round_read_back(struct posix_round *r, const struct posix_system *sys, unsigned node)
{
	struct actor a = actor_of(r, sys, POSIX_ACTORS_MAX + 1 + node, node);

	a.is_quiet = true;
	read_directory(&a, "");
	return !a.has_met_fault;
}

bool posix_round_stat_paths(struct posix_round *r, const struct posix_system *sys, unsigned node)
{
	struct actor a = actor_of(r, sys, POSIX_ACTORS_MAX + 1 + node, node);

	a.is_quiet = true;
	for (unsigned i = 0; i < r->path_count && !a.has_met_fault; i++)
		on_path(&a, CALL_STAT, r->paths[i]);
	return !a.has_met_fault;
}

/* A node may cache a directory only after a first look, so there are several. */
void posix_round_warm(const struct posix_round *r, const struct posix_system *sys)
{
	for (unsigned i = 0; i < WARMING_PASSES * r->path_count; i++) {
		for (enum posix_verb verb = CALL_CAT; verb <= CALL_LIST; verb++) {
			struct posix_call c = {.verb = verb, .ended = 1};

			strcpy(c.path, r->paths[i % r->path_count]);
			if (verb == CALL_LIST)
				c.path[c.path[1] == '/'] = 0; /* its directory */
			c.error = -look(sys, &c);
			if (posix_call_met_fault(&c))
				return;
		}
	}
}

static int clear(const struct posix_system *sys, const char *directory)
{
	char path[POSIX_PATH_BYTES];
	uint32_t names = 0;
	int result = sys->list(directory[0] ? directory : ".", &names);

	for (size_t i = 0; i < COUNT(all_names); i++) {
		int rv;

		if (!(names & POSIX_NAME_BIT(all_names[i][0])) ||
		    !join(path, directory, all_names[i]))
			continue;
		rv = sys->unlink(path);
		if (rv == -EISDIR && !(rv = clear(sys, path)))
			rv = sys->rmdir(path);
		result = rv ? rv : result;
	}
	return result;
}

int posix_round_clear(const struct posix_system *sys)
{
	return clear(sys, "");
}
