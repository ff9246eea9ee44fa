/* See configuration.h. */
#include "supervise/configuration.h"

#include <ctype.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include "client/layout.h"
#include "client/units.h"
#include "conditions/inquiry.h"
#include "node/paths.h"
#include "node/values.h"
#include "scope.h"
#include "supervise/digests.h"
#include "supervise/step.h"

/* These belong to the machine, or the proof's checksum covers them. */
#define OF_THE_MACHINE                                                                            \
	"/etc/systemd /etc/init.d /etc/containers/systemd /etc/dqlitefs /etc/ssh /etc/ssl/certs " \
	"/etc/ssl/private/ssl-cert-snakeoil.key /etc/hostname /etc/hosts /etc/machine-id "        \
	"/etc/resolv.conf /etc/localtime /etc/timezone /etc/passwd /etc/group /etc/shadow /etc/os-release"
/* No program reads these: copies of editors and of dpkg, and what counts only through a link in a folder *-enabled. */
#define UNREAD "*~ .*.sw? #*# *.bak *.orig *.old *.save *.dpkg-* *.ucf-* *-available .git"
#define INSTALLATION_S 3600 /* from unpacking a package to its last generated file */
#define FILES_MAX 4096

/* ---- what the packages have --------------------------------------------------------------------- */

/* Is /etc/`folder` named like the package? The first word is enough, as for roundcube-core or php8.2-fpm. */
static bool is_named_like(const char *folder, const char *package)
{
	const size_t len = strlen(folder);

	return len && !strncmp(package, folder, len) && !isalpha((unsigned char)package[len]);
}

static int add_package(struct fsd_workload *w, const char *package, json_t *found)
{
	json_t *show = fsd_words("dpkg-query", "--show", "--showformat=${db-fsys:Last-Modified} ",
				 package, NULL);
	AUTO_FREE char *time = NULL, *list = NULL;
	json_auto_t *own = json_sprintf("/etc/%s", package);

	if (fsd_step_ask(w, (struct fsd_call){.words = show}, &time) ||
	    fsd_step_ask(w,
			 (struct fsd_call){
				 .words = fsd_words("dpkg-query", "--listfiles", package, NULL)},
			 &list))
		return -EIO;
	if (strtoull(time, NULL, 10) > fsd_number_at(found, "installed"))
		json_object_set_new(found, "installed", fsd_number_json(strtoull(time, NULL, 10)));
	fsd_words_insert(fsd_at(found, "folders"), json_string_value(own));
	for (char *rest = list, *path; (path = strsep(&rest, "\n"));) {
		if (strncmp(path, "/etc/", strlen("/etc/")) != 0)
			continue;
		fsd_words_insert(fsd_at(found, "shipped"), path);
		if (is_named_like(path + strlen("/etc/"), package))
			fsd_words_insert(fsd_at(found, "folders"), path);
	}
	return 0;
}

static int find_packages(struct fsd_workload *w, const char *file, const char *program,
			 json_t *found)
{
	json_auto_t *record = fsd_units_record(w->mountpoint);
	json_auto_t *directories = fsd_words_of(fsd_text_at(record, "directories"), "\n");
	json_auto_t *paths =
		fsd_words_and(fsd_words(file, program, w->mountpoint, NULL), directories);
	json_auto_t *done = json_array();

	for (size_t i = 0; i < json_array_size(paths); i++) {
		json_auto_t *package = NULL;

		if (fsd_unit_find_package(w, fsd_word(paths, i), &package))
			return -EIO;
		if (!package || fsd_words_have(done, fsd_word(package, 0)))
			continue;
		fsd_words_insert(done, fsd_word(package, 0));
		if (add_package(w, fsd_word(package, 0), found))
			return -EIO;
	}
	return 0;
}

int fsd_configuration_mention_packages(struct fsd_workload *w, const char *file,
				       const char *program)
{
	json_auto_t *found = json_incref(json_object_get(w->answers, "configuration"));

	if (!w->mentions || !fsd_units_is_set_up(w->mountpoint))
		return 0;
	if (!found) {
		found = json_pack("{s:[], s:[]}", "shipped", "folders");
		if (find_packages(w, file, program, found))
			return -EIO;
		json_object_set(w->answers, "configuration", found);
	}
	json_array_append(w->mentions->packages, found);
	return 0;
}

/* ---- which files count -------------------------------------------------------------------------- */

struct search {
	const struct fsd_workload *w;
	json_t *exempt, *unread; /* paths, and patterns of names */
	json_t *files;		 /* sorted */
};

static bool is_within_any(const char *path, const json_t *folders)
{
	for (size_t i = 0; i < json_array_size(folders); i++)
		if (fsd_word(folders, i)[0] == '/' && fsd_path_within(path, fsd_word(folders, i)))
			return true;
	return false;
}

static bool counts(const struct search *s, const char *path)
{
	return !strncmp(path, "/etc/", strlen("/etc/")) && path[strlen("/etc/")] &&
	       !is_within_any(path, s->exempt) && !fsd_layout_covers(s->w->mountpoint, path);
}

static bool is_unread(const struct search *s, const char *name)
{
	for (size_t i = 0; i < json_array_size(s->unread); i++)
		if (!fnmatch(fsd_word(s->unread, i), name, 0))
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
	for (FTSENT *entry; json_array_size(s->files) < FILES_MAX && (entry = fts_read(tree));) {
		if (!counts(s, entry->fts_path) ||
		    (entry->fts_level && is_unread(s, entry->fts_name)))
			fts_set(tree, entry, FTS_SKIP);
		else if (entry->fts_info == FTS_F || entry->fts_info == FTS_SL)
			fsd_words_insert(s->files, entry->fts_path);
	}
	fts_close(tree);
}

static void add_namesake(struct search *s, const char *name, const char *ends)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "/etc/%.*s", (int)strcspn(name, ends), name);
	add_tree(s, path);
}

static void find_files(struct search *s)
{
	const struct fsd_mentions *mentions = s->w->mentions;

	FSD_EACH(path, mentions->paths)
		add_tree(s, json_string_value(path));
	FSD_EACH(package, mentions->packages) {
		FSD_EACH(folder, fsd_at(package, "folders"))
			add_tree(s, json_string_value(folder));
		FSD_EACH(path, fsd_at(package, "shipped"))
			if (counts(s, json_string_value(path)) &&
			    !strstr(json_string_value(path), "-available/") &&
			    fsd_proof_stamp(json_string_value(path)))
				fsd_words_insert(s->files, json_string_value(path));
	}
	if (!json_array_size(mentions->packages)) /* a container sees only what it binds */
		return;
	add_namesake(s, basename(s->w->mountpoint), "");
	FSD_EACH_MEMBER(member, s->w)
		add_namesake(s, member->service, ".@");
}

/* ---- their digests ------------------------------------------------------------------------------ */

/* Has a package's script written the file at `path`, which leads to `real`? dpkg does not record that, but the time tells. */
static bool is_generated(const struct fsd_mentions *mentions, const char *path, const char *real)
{
	const char *name = path + strlen("/etc/");
	char top[PATH_MAX];
	struct stat about;

	snprintf(top, sizeof(top), "/etc/%.*s", (int)strcspn(name, "/"), name);
	FSD_EACH(package, mentions->packages)
		if (!fsd_words_have(fsd_at(package, "shipped"), real) &&
		    (fsd_words_have(fsd_at(package, "shipped"), top) ||
		     fsd_words_have(fsd_at(package, "folders"), top)) &&
		    !stat(real, &about) &&
		    (uint64_t)about.st_mtime <=
			    fsd_number_at(package, "installed") + INSTALLATION_S)
			return true;
	return false;
}

/* A link counts as the file that it leads to, unless that is outside of /etc or exempt. NULL: there is no such file. */
static json_t *digests_of(const struct search *s, const struct fsd_digester *d, const char *path,
			  json_t *numbers)
{
	AUTO_FREE char *text = NULL;
	char real[PATH_MAX];
	ssize_t len;

	if (!realpath(path, real) || !counts(s, real) || !fsd_proof_stamp(real))
		return NULL;
	len = fsd_digests_read_file(real, &text);
	if (len < 0)
		return NULL;
	fsd_proof_note_numbers(text, numbers);
	return fsd_digests_of(d, path, text, (size_t)len, is_generated(s->w->mentions, path, real));
}

json_t *fsd_configuration_read(struct fsd_workload *w, json_t *numbers)
{
	json_auto_t *record = fsd_units_record(w->mountpoint);
	json_auto_t *left = fsd_words_of(fsd_text_at(record, "leave"), "\n");
	json_auto_t *exempt = fsd_words_and(fsd_words_of(OF_THE_MACHINE, " "), left);
	json_auto_t *unread = fsd_words_of(UNREAD, " ");
	json_auto_t *paths = json_array();
	struct search s = {w, exempt, unread, paths};
	struct fsd_digester digester;
	json_t *files, *key;

	if (!record || !fsd_digester_open(&digester, w->mountpoint, fsd_text_at(record, "address")))
		return NULL;
	find_files(&s);
	files = json_object();
	for (size_t i = 0; i < json_array_size(paths); i++) {
		json_auto_t *name = fsd_bytes_json(fsd_word(paths, i));

		json_object_set_new(files, json_string_value(name),
				    digests_of(&s, &digester, fsd_word(paths, i), numbers));
	}
	key = fsd_digests_of(&digester, "", "", 0, false);
	fsd_digester_close(&digester);
	return json_pack("{s:o, s:o}", "key", key, "files", files);
}
