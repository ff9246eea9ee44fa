/* See configuration.h. */
#include "supervise/systemd/configuration.h"

#include <ctype.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include "base/values.h"
#include "client/layout.h"
#include "client/units.h"
#include "conditions/inquiry.h"
#include "scope.h"
#include "supervise/base/packages.h"
#include "supervise/systemd/digests.h"

/* These belong to the machine, or the proof's checksum covers them. */
#define OF_THE_MACHINE                                                                            \
	"/etc/systemd /etc/init.d /etc/containers/systemd /etc/dqlitefs /etc/ssh /etc/ssl/certs " \
	"/etc/ssl/private/ssl-cert-snakeoil.key /etc/hostname /etc/hosts /etc/machine-id "        \
	"/etc/rc.d /etc/pki/ca-trust /etc/pki/tls/certs /etc/pki/tls/private/localhost.key "      \
	"/etc/fstab /etc/crypttab /etc/gshadow /etc/subuid /etc/subgid /etc/krb5.keytab "         \
	"/etc/resolv.conf /etc/localtime /etc/timezone /etc/passwd /etc/group /etc/shadow /etc/os-release"
/* No program reads these: copies of editors, package managers and setup, locks, and what counts only through a link in a folder *-enabled. */
#define UNREAD                                                                                   \
	"*~ .*.sw? #*# *.bak *.orig *.old *.save *.dpkg-* *.ucf-* *.rpmnew *.rpmsave *.rpmorig " \
	"*.before-setup* *-available .git .*.lock"
/* Goes into the key. Change it with the choice of files or digests, so that machines with different rules are not compared. */
#define RULES_OF_RELEASE "0.9.0"

/* ---- what the packages have --------------------------------------------------------------------- */

struct packaged {
	const char **shipped; /* the packages' paths in /etc */
	const char **folders; /* those in /etc that are named like a package */
};

/* Is /etc/`folder` named like the package? The first word is enough, as for roundcube-core or php8.2-fpm. */
static bool is_named_like(const char *folder, const char *package)
{
	const size_t len = strlen(folder);

	return len && !strncmp(package, folder, len) && !isalpha((unsigned char)package[len]);
}

static int add_package(struct fsd_workload *w, const char *package, struct packaged *found)
{
	AUTO_STRV const char **list = NULL;

	if (fsd_packages_files(w, package, &list))
		return -EIO;
	fsd_strv_addf(&found->folders, "/etc/%s", package);
	FSD_EACH_STRING(path, list) {
		if (strncmp(path, "/etc/", strlen("/etc/")) != 0)
			continue;
		fsd_strv_add_sorted(&found->shipped, path);
		if (is_named_like(path + strlen("/etc/"), package))
			fsd_strv_add_once(&found->folders, path);
	}
	return 0;
}

/* Returns a new object with the fields of struct packaged, for the packages of both files and of the directories. NULL: a query failed. */
static json_t *find_packages(struct fsd_workload *w, const char *file, const char *program)
{
	json_auto_t *record = fsd_units_record(w->mountpoint);
	AUTO_STRV const char **directories =
		fsd_strv_split(fsd_text_at(record, "directories"), "\n");
	AUTO_STRV const char **packages = NULL;
	struct packaged found = {0};
	json_t *object;
	int rv = 0;

	FSD_EACH_OWNED(path, fsd_strv_concat(FSD_STRV(file, program, w->mountpoint), directories)) {
		AUTO_FREE char *package = NULL;

		if (fsd_packages_find(w, path, &package))
			return NULL;
		if (package)
			fsd_strv_add_once(&packages, package);
	}
	FSD_EACH_STRING(package, packages)
		rv = rv ? rv : add_package(w, package, &found);
	object = rv ? NULL
		    : json_pack("{s:o, s:o}", "shipped", fsd_strv_json(found.shipped), "folders",
				fsd_strv_json(found.folders));
	fsd_strv_clear(&found.shipped);
	fsd_strv_clear(&found.folders);
	return object;
}

int fsd_configuration_mention_packages(struct fsd_workload *w, const char *file,
				       const char *program)
{
	json_auto_t *found = json_incref(json_object_get(w->answers, "configuration"));

	if (!w->mentions || !fsd_units_is_set_up(w->mountpoint))
		return 0;
	if (!found) {
		found = find_packages(w, file, program);
		if (!found)
			return -EIO;
		json_object_set(w->answers, "configuration", found);
	}
	json_array_append(w->mentions->packages, found);
	return 0;
}

/* ---- which files count -------------------------------------------------------------------------- */

struct search {
	const struct fsd_workload *w;
	const char *const *exempt; /* paths */
	const char **files;	   /* sorted */
};

/* The paths that stay each machine's own, as a new list. */
static const char **exempt_paths(const char *mountpoint)
{
	json_auto_t *record = fsd_units_record(mountpoint);
	const char **exempt = fsd_strv_split(OF_THE_MACHINE, " ");

	FSD_EACH_PART(path, fsd_text_at(record, "leave"), "\n")
		fsd_strv_add(&exempt, path);
	return exempt;
}

static bool may_count(const char *mountpoint, const char *const *exempt, const char *path)
{
	return !strncmp(path, "/etc/", strlen("/etc/")) && path[strlen("/etc/")] &&
	       !fsd_proof_is_within_any(path, exempt) && !fsd_layout_covers(mountpoint, path);
}

static bool counts(const struct search *s, const char *path)
{
	return may_count(s->w->mountpoint, s->exempt, path);
}

bool fsd_configuration_allows(const char *mountpoint, const char *path)
{
	AUTO_STRV const char **exempt = exempt_paths(mountpoint);

	return may_count(mountpoint, exempt, path);
}

bool fsd_configuration_needs_end(const struct fsd_workload *w, const char *end)
{
	return fsd_proof_covers(w, end) &&
	       !fsd_proof_is_within_any(end, FSD_STRV("/var/log", "/var/cache", "/var/tmp"));
}

static bool is_unread(const char *name)
{
	FSD_EACH_PART(pattern, UNREAD, " ")
		if (!fnmatch(pattern, name, 0))
			return true;
	return false;
}

static void add_tree(struct search *s, const char *path)
{
	char *roots[] = {(char *)path, NULL};
	FTS *tree = counts(s, path) ? fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, NULL)
				    : NULL;

	if (!tree)
		return;
	for (FTSENT *entry;
	     fsd_strv_length(s->files) < FSD_CONFIGURATION_FILES_MAX && (entry = fts_read(tree));) {
		if (!counts(s, entry->fts_path) || (entry->fts_level && is_unread(entry->fts_name)))
			fts_set(tree, entry, FTS_SKIP);
		else if (entry->fts_info == FTS_F || entry->fts_info == FTS_SL)
			fsd_strv_add_sorted(&s->files, entry->fts_path);
	}
	fts_close(tree);
}

static void add_namesake(struct search *s, const char *name, const char *ends)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "/etc/%.*s", (int)strcspn(name, ends), name);
	add_tree(s, path);
}

/* The files that `setup --claim` names may hold a token, which each machine needs. */
static void add_claim_files(struct search *s)
{
	json_auto_t *record = fsd_units_record(s->w->mountpoint);

	FSD_EACH_PART(word, fsd_text_at(record, "claim"), " \t;|&")
		add_tree(s, word);
}

static void find_files(struct search *s)
{
	const struct fsd_mentions *mentions = s->w->mentions;

	add_claim_files(s);
	FSD_EACH_STRING(path, mentions->paths)
		add_tree(s, path);
	FSD_EACH(package, mentions->packages) {
		FSD_EACH_TEXT(folder, fsd_at(package, "folders"))
			add_tree(s, folder);
		FSD_EACH_TEXT(path, fsd_at(package, "shipped"))
			if (counts(s, path) && !strstr(path, "-available/") &&
			    fsd_proof_stamp(path))
				fsd_strv_add_sorted(&s->files, path);
	}
	if (!json_array_size(mentions->packages)) /* a container sees only what it binds */
		return;
	add_namesake(s, basename(s->w->mountpoint), "");
	FSD_EACH_MEMBER(member, s->w)
		add_namesake(s, member->service, ".@");
}

const char **fsd_configuration_files(const struct fsd_workload *w)
{
	AUTO_STRV const char **exempt = exempt_paths(w->mountpoint);
	struct search s = {.w = w, .exempt = exempt};

	find_files(&s);
	return s.files;
}

/* ---- their digests ------------------------------------------------------------------------------ */

/* The digests of the configuration file `path`, as a new string; NULL if there is none. Adds the file's numbers to
 * `numbers`. A link counts as the file that it leads to. If it leads to a folder, to an exempt file or out of /etc,
 * that end only has to exist. */
static json_t *digests_of(const struct search *s, const struct fsd_digester *d, const char *path,
			  json_t *numbers)
{
	AUTO_FREE char *text = NULL;
	char real[PATH_MAX];
	ssize_t len;

	if (!realpath(path, real))
		return NULL;
	if (!counts(s, real) || !fsd_proof_stamp(real))
		return fsd_configuration_needs_end(s->w, real) ? fsd_digests_of(d, path, "", 0)
							       : NULL;
	len = fsd_digests_read_file(real, &text);
	if (len < 0)
		return NULL;
	fsd_proof_note_numbers(text, numbers);
	return fsd_digests_of(d, path, text, (size_t)len);
}

json_t *fsd_configuration_read(struct fsd_workload *w, json_t *numbers)
{
	json_auto_t *record = fsd_units_record(w->mountpoint);
	AUTO_STRV const char **exempt = exempt_paths(w->mountpoint);
	struct search s = {.w = w, .exempt = exempt};
	struct fsd_digester digester;
	json_t *files, *key;

	if (!record || !fsd_digester_open(&digester, w->mountpoint, fsd_text_at(record, "address")))
		return NULL;
	find_files(&s);
	files = json_object();
	FSD_EACH_OWNED(path, s.files) {
		json_auto_t *name = fsd_bytes_json(path);

		json_object_set_new(files, json_string_value(name),
				    digests_of(&s, &digester, path, numbers));
	}
	key = fsd_digests_of(&digester, RULES_OF_RELEASE, "", 0);
	fsd_digester_close(&digester);
	return json_pack("{s:o, s:o}", "key", key, "files", files);
}
