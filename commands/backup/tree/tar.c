#include "backup/tree/tar.h"

#include <assert.h>
#include <ctype.h>
#include <linux/limits.h>
#include <locale.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <string.h>
#include "array.h"
#include "backup/tree/libarchive.h"
#include "backup/tree/pax.h"
#include "base/values.h"
#include "bytes.h"
#include "client/cli.h"
#include "scope.h"

#define FORMAT 1		    /* of the list */
#define FORMAT_HARD_LINKS 2	    /* only where a member is one */
#define OWN_SUM "list_sha256"	    /* a key of the list; releases before 0.3.0 do not know it */
#define METADATA_SUM "metadata_sum" /* another key, which older backups lack */
#define BLOCK (64u << 10)
#define USTAR_NAME_BYTES 100
#define USTAR_PREFIX_BYTES 155
#define LIST_MAX (1u << 30)
#define DIGEST_SIZE (2 * EVP_MAX_MD_SIZE + 1)

struct fsd_tar {
	struct archive *archive;
	struct archive_entry *entry; /* the current member */
	char *key;		     /* its name as the list has it, if it is a file; else NULL */
	EVP_MD_CTX *digest;
	json_t *sums;				      /* of the files before it, by name */
	unsigned char metadata[SHA256_DIGEST_LENGTH]; /* see struct summed */

	/* writing */
	const char *name; /* in messages; NULL when reading */
	bool has_hard_links;

	/* reading */
	int fd;
	struct fsd_pax *pax;
	const char *source; /* in messages; or NULL */
	struct fsd_progress *progress;
	bool has_content;
	EVP_MD_CTX *all_sums; /* see struct list_reader */
	bool omits_sums;      /* `sums` stays empty */
	json_t *list;
	json_t *true_names; /* of members whose headers have another name, by that name */
};

static int fail(const struct fsd_tar *t, const char *what)
{
	int error = fsd_la.archive_errno(t->archive);

	if (t->name && error > 0) /* libarchive's own text is "Write error" */
		fsd_complain("cannot %s %s: %s", what, t->name, strerror(error));
	else if (t->source)
		fsd_complain("cannot read the backup %s: %s: copy it again from where it is kept, "
			     "or use another backup",
			     t->source, fsd_la.archive_error_string(t->archive));
	else
		fsd_complain("cannot %s the backup: %s", what,
			     fsd_la.archive_error_string(t->archive));
	return error > 0 ? -error : -EIO;
}

static int out_of_memory(void)
{
	fsd_complain("out of memory");
	return -ENOMEM;
}

static struct fsd_tar *make(void)
{
	struct fsd_tar *t = calloc(1, sizeof(*t));

	fsd_libarchive_load();
	if (t) {
		t->digest = EVP_MD_CTX_new();
		t->all_sums = EVP_MD_CTX_new();
		t->sums = json_object();
		t->true_names = json_object();
	}
	if (t && t->digest && t->all_sums && t->sums && t->true_names)
		return t;
	out_of_memory();
	fsd_tar_free(t);
	return NULL;
}

void fsd_tar_free(struct fsd_tar *t)
{
	if (!t)
		return;
	if (t->name)
		fsd_la.archive_entry_free(t->entry); /* that of a reader is its archive's */
	if (t->archive)
		fsd_la.archive_free(t->archive);
	fsd_pax_free(t->pax);
	EVP_MD_CTX_free(t->digest);
	EVP_MD_CTX_free(t->all_sums);
	json_decref(t->sums);
	json_decref(t->true_names);
	json_decref(t->list);
	free(t->key);
	free(t);
}

/* ---- names are bytes ----------------------------------------------------------------------------
 *
 * libarchive converts the names in a pax header between UTF-8 and the encoding of the locale. Where it cannot, it takes
 * their bytes, and when it writes, it marks the member with hdrcharset=BINARY.
 *
 * Headers are written in a UTF-8 locale, since GNU tar warns of that mark. They are read in the C locale: in a UTF-8 locale
 * libarchive composes what it reads (NFC). Two conversions succeed and still change a name: writing joins a pair of
 * surrogates (CESU-8) into one character, and reading drops the tag characters U+E0000 to U+E007F. Members with such names
 * are marked.
 */

/* Makes the locale `name` this thread's, and returns the previous one. `*kept` caches it until the process ends, because
 * loading a locale costs more than a small file does. */
static locale_t enter_locale(const char *name, locale_t *kept)
{
	if (!*kept)
		*kept = newlocale(LC_CTYPE_MASK, name, (locale_t)0);
	return *kept ? uselocale(*kept) : (locale_t)0;
}

static void leave_locale(locale_t previous)
{
	if (previous)
		uselocale(previous);
}

static bool conversion_changes(const char *name)
{
	for (const unsigned char *at = (const unsigned char *)name; at && *at; at++)
		if ((at[0] == 0xed && at[1] >= 0xa0) || (at[0] == 0xf3 && at[1] == 0xa0))
			return true;
	return false;
}

static int write_header(struct fsd_tar *t, const char *path, const char *target)
{
	static locale_t utf8;
	const locale_t previous = enter_locale("C.UTF-8", &utf8);
	int result;

	/* There is no call that marks one member, but one text that is not UTF-8 does. No group has this name. */
	if (conversion_changes(path) || conversion_changes(target))
		fsd_la.archive_entry_copy_gname(t->entry, "\xff");
	result = fsd_la.archive_write_header(t->archive, t->entry);
	leave_locale(previous);
	return result;
}

/* Decodes the name of an extended attribute. libarchive writes it with %HH for most bytes, and reads it without undoing
 * that. */
static void decode_xattr_name(const char *text, char out[XATTR_NAME_MAX + 2])
{
	size_t len = 0;

	while (*text && len <= XATTR_NAME_MAX) { /* the kernel refuses a longer one */
		if (text[0] == '%' && isxdigit((unsigned char)text[1]) &&
		    isxdigit((unsigned char)text[2])) {
			out[len++] = (char)strtoul((char[]){text[1], text[2], 0}, NULL, 16);
			text += 3;
		} else {
			out[len++] = *text++;
		}
	}
	out[len] = '\0';
}

static int each_xattr(const struct fsd_entry *e, fsd_xattr_fn *each, void *ctx)
{
	const struct fsd_tar *t = e->source;
	char decoded[XATTR_NAME_MAX + 2];
	const char *name;
	const void *value;
	size_t size;
	int rv = 0;

	fsd_la.archive_entry_xattr_reset(t->entry);
	while (!rv &&
	       fsd_la.archive_entry_xattr_next(t->entry, &name, &value, &size) == ARCHIVE_OK) {
		decode_xattr_name(name, decoded);
		if (!strncmp(decoded, "user.", 5))
			rv = each(ctx, decoded, value, size);
	}
	return rv;
}

/* ---- sums --------------------------------------------------------------------------------------- */

static int begin_sum(struct fsd_tar *t, const char *path)
{
	json_auto_t *name = fsd_bytes_json(path);

	assert(!t->key); /* the previous sum is in t->sums */
	t->key = name ? strdup(json_string_value(name)) : NULL;
	return t->key && EVP_DigestInit_ex(t->digest, EVP_sha256(), NULL) ? 0 : out_of_memory();
}

static json_t *hex_json(const unsigned char *digest, unsigned len)
{
	char text[DIGEST_SIZE] = "";

	for (unsigned i = 0; i < 2 * len; i++)
		text[i] = "0123456789abcdef"[i % 2 ? digest[i / 2] & 15 : digest[i / 2] >> 4];
	return json_string(text);
}

static int digest_text(const char *text, size_t len, void *digest)
{
	return EVP_DigestUpdate(digest, text, len) ? 0 : -1;
}

static void end_sum(struct fsd_tar *t)
{
	json_auto_t *pair = NULL;
	unsigned char digest[EVP_MAX_MD_SIZE];
	unsigned len = 0;

	if (!t->key)
		return;
	EVP_DigestFinal_ex(t->digest, digest, &len);
	pair = json_pack("{s:o}", t->key, hex_json(digest, len));
	if (!t->name)
		json_dump_callback(pair, digest_text, t->all_sums, JSON_COMPACT);
	if (!t->omits_sums)
		json_object_update(t->sums, pair);
	free(t->key);
	t->key = NULL;
}

/* A tar file has no checksum for its pax headers, which hold times, attributes and long names. The list has the XOR of one SHA-256
 * for each member and one for each attribute, because libarchive does not keep the order of attributes:
 *
 *   member      path, NUL | link target, NUL | mode, uid, gid, seconds, nanoseconds, each as a little-endian u64
 *               A hard link has its first name as the target, and no type in its mode.
 *   attribute   path, NUL | name, NUL        | value
 */
struct summed {
	struct fsd_tar *tar;
	const char *path;
};

static int sum_item(void *summed, const char *text, const void *bytes, size_t len)
{
	const struct summed *s = summed;
	EVP_MD_CTX *ctx = s->tar->digest;
	unsigned char digest[SHA256_DIGEST_LENGTH];

	assert(!s->tar->key); /* no content is being summed */
	if (!EVP_DigestInit_ex(ctx, EVP_sha256(), NULL))
		return -ENOMEM;
	EVP_DigestUpdate(ctx, s->path, strlen(s->path) + 1);
	EVP_DigestUpdate(ctx, text, strlen(text) + 1);
	EVP_DigestUpdate(ctx, bytes, len);
	EVP_DigestFinal_ex(ctx, digest, NULL);
	for (size_t i = 0; i < sizeof(digest); i++)
		s->tar->metadata[i] ^= digest[i];
	return 0;
}

/* Adds an entry's attributes to its sum. A time before 1970 counts as 0: implementations of tar disagree on the sign of its
 * fraction. */
static int sum_metadata(struct summed *s, const struct fsd_entry *e)
{
	const struct stat *st = fsd_la.archive_entry_stat(s->tar->entry);
	uint8_t numbers[40] = {0};

	if (!st)
		return -ENOMEM;
	rlog_put64(numbers, e->first_name ? st->st_mode & 07777 : st->st_mode);
	rlog_put64(numbers + 8, st->st_uid);
	rlog_put64(numbers + 16, st->st_gid);
	if (st->st_mtim.tv_sec >= 0) {
		rlog_put64(numbers + 24, (uint64_t)st->st_mtim.tv_sec);
		rlog_put64(numbers + 32, (uint64_t)st->st_mtim.tv_nsec);
	}
	if (e->first_name)
		return sum_item(s, e->first_name, numbers, sizeof(numbers));
	return sum_item(s, e->target && S_ISLNK(st->st_mode) ? e->target : "", numbers,
			sizeof(numbers));
}

/* Returns the sum of the list's keys that no member confirms, such as the times of an archive. NULL without memory. */
static json_t *own_sum(json_t *list)
{
	json_auto_t *rest = json_copy(list);
	unsigned char digest[EVP_MAX_MD_SIZE];
	unsigned len = 0;
	char *text;

	json_object_del(rest, "sha256");
	json_object_del(rest, OWN_SUM);
	text = json_dumps(rest, JSON_COMPACT | JSON_SORT_KEYS);
	if (text)
		EVP_Digest(text, strlen(text), digest, &len, EVP_sha256(), NULL);
	free(text);
	return len ? hex_json(digest, len) : NULL;
}

/* ---- writing ------------------------------------------------------------------------------------ */

static int add_filter(struct archive *a, const char *name)
{
	const struct {
		const char *end;
		int (*add)(struct archive *a);
	} filters[] = {{".tar", fsd_la.archive_write_add_filter_none},
		       {".gz", fsd_la.archive_write_add_filter_gzip},
		       {".tgz", fsd_la.archive_write_add_filter_gzip},
		       {".xz", fsd_la.archive_write_add_filter_xz},
		       {".lz4", fsd_la.archive_write_add_filter_lz4}};
	const size_t len = strlen(name);

	for (size_t i = 0; i < sizeof(filters) / sizeof(filters[0]); i++) {
		size_t end = strlen(filters[i].end);

		if (len > end && !strcmp(name + len - end, filters[i].end))
			return filters[i].add(a);
	}
	return fsd_la.archive_write_add_filter_zstd(a);
}

struct fsd_tar *fsd_tar_write(int fd, const char *name)
{
	struct fsd_tar *t = make();

	if (!t)
		return NULL;
	t->name = name;
	t->archive = fsd_la.archive_write_new();
	if (!t->archive) {
		out_of_memory();
		fsd_tar_free(t);
		return NULL;
	}
	fsd_la.archive_write_set_bytes_in_last_block(t->archive, 1); /* no padding, even in pipes */
	if (fsd_la.archive_write_set_format_pax(t->archive) == ARCHIVE_OK &&
	    /* GNU tar warns of the other form. */
	    fsd_la.archive_write_set_format_option(t->archive, "pax", "xattrheader", "SCHILY") ==
		    ARCHIVE_OK &&
	    add_filter(t->archive, name) == ARCHIVE_OK &&
	    fsd_la.archive_write_open_fd(t->archive, fd) == ARCHIVE_OK)
		return t;
	fail(t, "begin");
	fsd_tar_free(t);
	return NULL;
}

static int end_member(struct fsd_tar *t)
{
	end_sum(t);
	fsd_la.archive_entry_free(t->entry);
	t->entry = NULL;
	return fsd_la.archive_write_finish_entry(t->archive) < ARCHIVE_WARN ? fail(t, "write") : 0;
}

static int take_xattr(void *summed, const char *name, const void *value, size_t size)
{
	struct summed *s = summed;

	fsd_la.archive_entry_xattr_add_entry(s->tar->entry, name, value, size);
	return sum_item(s, name, value, size);
}

/* Can `path` be a sparse member? libarchive cuts its name unless it is ASCII, and fits the two fields of a ustar header. */
static bool suits_sparse_member(const char *path)
{
	const char *name = basename(path);

	for (const char *at = path; *at; at++)
		if (!isascii(*at))
			return false;
	return strlen(name) < USTAR_NAME_BYTES && name - path < USTAR_PREFIX_BYTES;
}

int fsd_tar_add(struct fsd_tar *t, const struct fsd_entry *e)
{
	return fsd_tar_add_sparse(t, e, &(struct fsd_data_map){0});
}

int fsd_tar_add_sparse(struct fsd_tar *t, const struct fsd_entry *e, const struct fsd_data_map *map)
{
	const struct stat *st = &e->st;
	const bool has_content = S_ISREG(st->st_mode) && !e->first_name;
	struct summed summed = {t, e->path};
	int rv = t->entry ? end_member(t) : 0;

	assert(t->name);
	if (rv)
		return rv;
	t->entry = fsd_la.archive_entry_new();
	if (!t->entry)
		return out_of_memory();
	/* GNU tar warns of further attributes. */
	fsd_la.archive_entry_set_mode(t->entry, st->st_mode);
	fsd_la.archive_entry_set_uid(t->entry, st->st_uid);
	fsd_la.archive_entry_set_gid(t->entry, st->st_gid);
	fsd_la.archive_entry_set_mtime(t->entry, st->st_mtim.tv_sec, st->st_mtim.tv_nsec);
	fsd_la.archive_entry_copy_pathname(t->entry, e->path);
	fsd_la.archive_entry_set_size(t->entry, has_content ? st->st_size : 0);
	for (size_t i = 0; i < map->count && suits_sparse_member(e->path); i++)
		fsd_la.archive_entry_sparse_add_entry(t->entry, (la_int64_t)map->extents[i].offset,
						      (la_int64_t)map->extents[i].len);
	t->has_hard_links |= e->first_name != NULL;
	if (e->first_name)
		fsd_la.archive_entry_copy_hardlink(t->entry, e->first_name);
	else if (e->target)
		fsd_la.archive_entry_copy_symlink(t->entry, e->target);
	if (sum_metadata(&summed, e))
		return out_of_memory();
	rv = e->first_name ? 0 : fsd_entry_each_xattr(e, take_xattr, &summed);
	if (rv && !fsd_has_vanished(-rv)) {
		fsd_complain("cannot read the extended attributes of %s: %s", e->path,
			     strerror(-rv));
		return rv;
	}
	if (write_header(t, e->path, e->first_name ? e->first_name : e->target) < ARCHIVE_WARN)
		return fail(t, "write");
	return has_content ? begin_sum(t, e->path) : 0;
}

int fsd_tar_put(struct fsd_tar *t, const void *bytes, size_t len)
{
	assert(t->name && t->entry);
	if (t->key)
		EVP_DigestUpdate(t->digest, bytes, len);
	return fsd_la.archive_write_data(t->archive, bytes, len) == (la_ssize_t)len
		       ? 0
		       : fail(t, "write");
}

int fsd_tar_finish(struct fsd_tar *t, json_t *about)
{
	struct fsd_entry list = {.path = FSD_TAR_LIST,
				 .st = {.st_mode = S_IFREG | 0600, .st_mtime = time(NULL)}};
	AUTO_FREE char *text = NULL;
	int rv = t->entry ? end_member(t) : 0;

	json_object_set_new(about, "format",
			    json_integer(t->has_hard_links ? FORMAT_HARD_LINKS : FORMAT));
	json_object_set_new(about, METADATA_SUM, hex_json(t->metadata, sizeof(t->metadata)));
	json_object_set_new(about, OWN_SUM, own_sum(about));
	json_object_set(about, "sha256", t->sums);
	if (!rv) {
		text = json_dumps(about, JSON_INDENT(1));
		list.st.st_size = text ? (off_t)strlen(text) : 0;
		rv = text ? fsd_tar_add(t, &list) : out_of_memory();
	}
	if (!rv)
		rv = fsd_tar_put(t, text, (size_t)list.st.st_size);
	if (!rv)
		rv = end_member(t);
	if (!rv && fsd_la.archive_write_close(t->archive) != ARCHIVE_OK)
		rv = fail(t, "write");
	json_decref(about);
	return rv;
}

/* ---- reading ------------------------------------------------------------------------------------- */

struct fsd_tar *fsd_tar_read(int fd, struct fsd_progress *progress)
{
	struct fsd_tar *t = make();
	struct stat st;

	if (t) {
		t->fd = fd;
		t->omits_sums = true;
		t->progress = !fstat(fd, &st) && st.st_size ? progress : NULL; /* not of a device */
	}
	return t;
}

void fsd_tar_name_source(struct fsd_tar *t, const char *source)
{
	if (t)
		t->source = source;
}

json_t *fsd_tar_list(const struct fsd_tar *t)
{
	assert(t->list);
	return t->list;
}

bool fsd_tar_has_access_list(const struct fsd_tar *t)
{
	static const char prefix[] = "system.posix_acl_";
	const char *name;
	const void *value;
	size_t size;

	fsd_la.archive_entry_xattr_reset(t->entry);
	while (fsd_la.archive_entry_xattr_next(t->entry, &name, &value, &size) == ARCHIVE_OK)
		if (!strncmp(name, prefix, strlen(prefix)))
			return true;
	return fsd_la.archive_entry_acl_types(t->entry);
}

static int begin_reading(struct fsd_tar *t, const char *doing)
{
	struct stat st;

	if (t->archive)
		fsd_la.archive_free(t->archive);
	t->archive = fsd_la.archive_read_new();
	fsd_pax_free(t->pax);
	t->pax = fsd_pax_new(t->fd);
	if (!t->archive || !t->pax || !EVP_DigestInit_ex(t->all_sums, EVP_sha256(), NULL))
		return out_of_memory();
	memset(t->metadata, 0, sizeof(t->metadata));
	json_object_clear(t->sums);
	json_decref(t->list);
	t->list = NULL;
	if (!fstat(t->fd, &st))
		fsd_progress_begin(t->progress, doing, (uint64_t)st.st_size, NULL);
	lseek(t->fd, 0, SEEK_SET);
	fsd_la.archive_read_support_filter_all(t->archive);
	fsd_la.archive_read_support_format_tar(t->archive);
	return fsd_la.archive_read_open_fd(t->archive, t->fd, BLOCK) == ARCHIVE_OK
		       ? 0
		       : fail(t, "read");
}

static ssize_t read_member(struct fsd_entry *e, const void **bytes)
{
	static char block[BLOCK];
	struct fsd_tar *t = e->source;
	const ssize_t len = t->has_content ? fsd_la.archive_read_data(t->archive, block, BLOCK) : 0;

	*bytes = block;
	if (len < 0)
		return fail(t, "read");
	fsd_progress_show(t->progress, (uint64_t)fsd_la.archive_filter_bytes(t->archive, -1));
	t->has_content = len > 0;
	if (t->key)
		EVP_DigestUpdate(t->digest, block, (size_t)len);
	return len;
}

static int refuse(const char *why)
{
	fsd_complain("%s", why);
	return -EBADMSG;
}

/* Is the path relative and without "..", so that it stays beneath the directory where it is unpacked? */
static bool is_harmless(const char *path)
{
	for (const char *part = path; *part; part += strcspn(part, "/")) {
		part += strspn(part, "/");
		if (!strcmp(part, "..") || !strncmp(part, "../", 3))
			return false;
	}
	return path[0] && path[0] != '/';
}

/* Note that the file `read` is called `listed`, and so for the directories above it. Both are cut on the way. */
static bool note_true_name(struct fsd_tar *t, char *read, char *listed)
{
	for (;;) {
		char *slash = strrchr(read, '/'), *other = strrchr(listed, '/');

		if (json_object_set_new_nocheck(t->true_names, read, fsd_bytes_json(listed)))
			return false;
		if (!slash || !other)
			return !slash && !other;
		*slash = *other = '\0';
	}
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE

/* Do the sums of the members that were read equal those in the list? Release 0.1.0 did not mark the members whose names a
 * conversion changes. Its list has their true names, in the order of the members, and this notes them. */
static bool is_as_listed(struct fsd_tar *t, json_t *list)
{
	json_t *listed = json_object_get(list, "sha256");
	void *a = json_object_iter(t->sums), *b = json_object_iter(listed);
	bool same = !json_object_get(list, METADATA_SUM); /* else it is of a later release */

	if (json_equal(listed, t->sums))
		return true;
	for (; a && b && same;
	     a = json_object_iter_next(t->sums, a), b = json_object_iter_next(listed, b)) {
		AUTO_FREE char *read = strdup(json_object_iter_key(a));
		AUTO_FREE char *name = strdup(json_object_iter_key(b));

		same = read && name && !fsd_unescape(read) && !fsd_unescape(name) &&
		       json_equal(json_object_iter_value(a), json_object_iter_value(b));
		if (same && strcmp(read, name))
			same = conversion_changes(name) && is_harmless(name) &&
			       note_true_name(t, read, name);
	}
	return same && !a && !b;
}

int fsd_tar_correct_name(const struct fsd_tar *t, char **path)
{
	const size_t len = strlen(*path);
	const json_t *known;
	char *name;

	if (len > 1 && (*path)[len - 1] == '/') /* of a directory */
		(*path)[len - 1] = '\0';
	known = json_object_get(t->true_names, *path);
	name = known ? fsd_bytes_of(known) : NULL;
	if (name) {
		free(*path);
		*path = name;
	}
	return known && !name ? -ENOMEM : 0;
}

/* Tables of all sums take 500 bytes for each file. So a walk keeps one digest of the texts {"NAME":"SUM"} of its members, and
 * reduces the sums in the list to the same form. Only if the digests differ is the file read again, with the tables. */
struct list_reader {
	EVP_MD_CTX *sums;
	bool is_in_sums, is_in_pair, is_in_string, is_escaped;
	size_t start; /* where the sums were in the remaining text; 0: not found yet */
};

/* Adds the next character `c` of the list's sums to their digest. False: it ends the sums. */
static bool digest_listed(struct list_reader *r, char c)
{
	if (!r->is_in_string && (c == ' ' || c == '\n'))
		return true;
	if (!r->is_in_string && (c == '}' || (c == ',' && r->is_in_pair))) {
		EVP_DigestUpdate(r->sums, "}{", r->is_in_pair + (c == ','));
		return c == ',';
	}
	if (!r->is_in_pair)
		EVP_DigestUpdate(r->sums, "{", 1);
	EVP_DigestUpdate(r->sums, &c, 1);
	r->is_in_pair = true;
	r->is_in_string ^= c == '"' && !r->is_escaped;
	r->is_escaped = c == '\\' && !r->is_escaped;
	return true;
}

static bool ends_list(const char *text, size_t len)
{
	return (len == 2 && !memcmp(text, "}}", len)) || (len == 3 && !memcmp(text, "}\n}", len));
}

/* Reads the tar file's list into `*list`, which stays NULL if the member is no JSON, or if omitted sums were not its last
 * value. 0 or -errno. */
static int read_list(struct fsd_tar *t, struct fsd_entry *e, json_t **list)
{
	static const char opening[] = " \"sha256\": {";
	const size_t opening_len = sizeof(opening) - 1;
	struct list_reader r = {.sums = t->digest};
	AUTO_FREE char *text = NULL;
	const void *bytes;
	size_t size = 0, room = 0;
	ssize_t len;

	if (!EVP_DigestInit_ex(r.sums, EVP_sha256(), NULL))
		return out_of_memory();
	while ((len = read_member(e, &bytes)) > 0 && size + (size_t)len < LIST_MAX) {
		if (rlog_array_reserve(&text, &room, size + (size_t)len, 1))
			return out_of_memory();
		for (const char *at = bytes; len--; at++) {
			if (r.is_in_sums && digest_listed(&r, *at))
				continue;
			text[size++] = *at;
			r.is_in_sums = t->omits_sums && !r.start && size >= opening_len &&
				       !memcmp(text + size - opening_len, opening, opening_len);
			if (r.is_in_sums)
				r.start = size;
		}
	}
	if (len < 0)
		return (int)len;
	if (!r.start || ends_list(text + r.start, size - r.start))
		*list = json_loadb(text ? text : "", size, 0, NULL);
	return 0;
}

/* Compares the members before the list with it. `seen` gets the digest of their sums. Clears t->omits_sums, and leaves t->list
 * NULL, if that takes the tables. */
static int check_list(struct fsd_tar *t, struct fsd_entry *e,
		      unsigned char seen[SHA256_DIGEST_LENGTH])
{
	json_auto_t *list = NULL;
	json_auto_t *sum = NULL;
	json_auto_t *metadata = hex_json(t->metadata, sizeof(t->metadata));
	unsigned char listed[SHA256_DIGEST_LENGTH];
	const int rv = read_list(t, e, &list);
	json_int_t format;

	if (rv)
		return rv;
	EVP_DigestFinal_ex(t->all_sums, seen, NULL);
	EVP_DigestFinal_ex(t->digest, listed, NULL);
	if (t->omits_sums && (!list || memcmp(seen, listed, sizeof(listed)) != 0)) {
		t->omits_sums = false;
		return 0;
	}
	if (!list)
		return refuse("the backup's list of its files cannot be read: it is damaged");
	format = json_integer_value(json_object_get(list, "format"));
	if (format != FORMAT && format != FORMAT_HARD_LINKS)
		return refuse(
			"the backup was made by a newer version: restore it with that version");
	sum = own_sum(list);
	if (!sum || !metadata)
		return out_of_memory();
	if (json_object_get(list, OWN_SUM) && !json_equal(json_object_get(list, OWN_SUM), sum))
		return refuse(
			"the backup's list of its files does not match its checksum: it is damaged");
	if (!is_as_listed(t, list))
		return refuse(
			"the backup is damaged: its content does not match its list of files; "
			"use another backup");
	if (json_object_get(list, METADATA_SUM) &&
	    !json_equal(json_object_get(list, METADATA_SUM), metadata))
		return refuse(
			"the backup is damaged: a time, owner, mode, link or attribute does not "
			"match its checksum; use another backup, or unpack the intact content "
			"with 'tar -xf'");
	t->list = json_incref(list);
	return 0;
}

static int read_header(struct fsd_tar *t, struct fsd_entry *e)
{
	static locale_t plain;
	const locale_t previous = enter_locale("C", &plain);
	const int result = fsd_la.archive_read_next_header(t->archive, &t->entry);

	*e = (struct fsd_entry){.read = read_member, .each_xattr = each_xattr, .source = t};
	t->has_content = result == ARCHIVE_OK || result == ARCHIVE_WARN;
	if (t->has_content) {
		e->path = fsd_la.archive_entry_pathname(t->entry);
		e->target = fsd_la.archive_entry_symlink(t->entry);
		e->st = *fsd_la.archive_entry_stat(t->entry);
		e->st.st_atim = e->st.st_mtim; /* it is not stored */
		e->first_name = fsd_la.archive_entry_hardlink(t->entry);
		if (e->first_name)
			e->st.st_mode &= ~(mode_t)S_IFMT;
	}
	leave_locale(previous);
	if (result == ARCHIVE_EOF)
		return refuse("the backup is truncated, or is not a dqlitefs backup: use another "
			      "one");
	if (!t->has_content)
		return fail(t, "read");
	if (result == ARCHIVE_WARN &&
	    fsd_pax_read_xattrs(t->pax, fsd_la.archive_read_header_position(t->archive), t->entry))
		return refuse("the backup is damaged: a header cannot be read; use another backup");
	if (e->path && is_harmless(e->path))
		return 0;
	fsd_complain("the backup has a file that would be written outside of the mount, %s: "
		     "'dqlitefs backup' writes no such name",
		     e->path ? e->path : "");
	return -EBADMSG;
}

static int visit_member(struct fsd_tar *t, struct fsd_entry *e, fsd_visit_fn *visit, void *ctx)
{
	AUTO_FREE char *path = strdup(e->path);
	struct summed summed = {.tar = t};
	const void *bytes;
	ssize_t len = 1;
	int rv;

	if (!path || fsd_tar_correct_name(t, &path))
		return out_of_memory();
	summed.path = path;
	if (sum_metadata(&summed, e) || each_xattr(e, sum_item, &summed))
		return out_of_memory();
	e->path = path;
	rv = S_ISREG(e->st.st_mode) ? begin_sum(t, path) : 0;
	if (!rv && visit)
		rv = visit(ctx, e);
	while (!rv && t->key && len > 0) /* the sum covers what the visit has not read */
		len = read_member(e, &bytes);
	end_sum(t);
	e->path = NULL;
	return len < 0 ? (int)len : rv;
}

// NOLINTEND(clang-analyzer-unix.Malloc)

static int walk(struct fsd_tar *t, const char *doing, fsd_visit_fn *visit, void *ctx,
		unsigned char seen[SHA256_DIGEST_LENGTH])
{
	struct fsd_entry e;
	int rv;

	assert(!t->name);
	rv = begin_reading(t, doing);
	while (!rv && !(rv = read_header(t, &e))) {
		if (!strcmp(e.path, FSD_TAR_LIST))
			return check_list(t, &e, seen);
		rv = visit_member(t, &e, visit, ctx);
	}
	return rv;
}

int fsd_tar_walk(struct fsd_tar *t, const char *doing, fsd_visit_fn *visit, void *ctx)
{
	unsigned char visited[SHA256_DIGEST_LENGTH], checked[SHA256_DIGEST_LENGTH];
	unsigned char metadata[SHA256_DIGEST_LENGTH];
	int rv = walk(t, doing, visit, ctx, visited);

	if (rv || t->list)
		return rv;
	memcpy(metadata, t->metadata, sizeof(metadata));
	rv = walk(t, doing, NULL, NULL, checked);
	if (!rv && (memcmp(visited, checked, sizeof(checked)) != 0 ||
		    memcmp(metadata, t->metadata, sizeof(metadata)) != 0))
		return refuse("the backup has changed while it was read: repeat the command");
	return rv;
}
