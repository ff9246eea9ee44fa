/* The version of a service: that of its Debian package, or else a checksum of its program. See proof.h.
 *
 * Its release also has the packages that own the replicated directories, because the unit of a web application belongs to its server.
 */
#include <fcntl.h>
#include <string.h>
#include <xxhash.h>
#include "client/layout.h"
#include "scope.h"
#include "supervise/release.h"
#include "supervise/step.h"

#define PLUGINS_BYTES 160 /* a fingerprint has little room */
#define OWNERS_MAX 3	  /* a directory that more packages share is the system's */

/* dpkg may know /usr/lib as /lib, or the reverse. */
int fsd_unit_find_package(struct fsd_workload *w, const char *path, json_t **name)
{
	const char *bare = strncmp(path, "/usr/", strlen("/usr/")) ? path : path + strlen("/usr");
	char merged[PATH_MAX + 8];
	AUTO_FREE char *text = NULL;
	int rv;

	if (path[0] != '/' || json_array_size(*name))
		return 0;
	snprintf(merged, sizeof(merged), "/usr%s", bare);
	rv = fsd_step_ask(w,
			  (struct fsd_call){
				  .words = fsd_words("dpkg-query", "--search", bare, merged, NULL)},
			  &text);
	for (char *rest = text, *line; !*name && (line = strsep(&rest, "\n"));)
		if (line[strcspn(line, " :")] == ':') /* unlike a line about a diversion */
			*name = fsd_words_of(line, ":");
	return rv == -EIO || rv == -ENOENT ? 0 : rv;
}

/* "program XXXX" with a hash of the file, as a new string. NULL: it cannot be read. */
static json_t *checksum_of(const char *program)
{
	AUTO_CLOSE const int fd =
		fsd_proof_stamp(program) ? open(program, O_RDONLY | O_CLOEXEC) : -1;
	char block[65536];
	uint64_t hash = 0;
	ssize_t len;

	if (fd < 0)
		return NULL;
	while ((len = read(fd, block, sizeof(block))) > 0)
		hash = XXH64(block, (size_t)len, hash);
	return len ? NULL : json_sprintf("program %04x", (unsigned)(uint16_t)hash);
}

/* Appends each installed package that depends on `package` and shares its first word, as pdns-backend-sqlite3 for pdns-server. */
static int add_plugins(struct fsd_workload *w, const char *package, json_t **version)
{
	json_auto_t *pattern = json_sprintf("%.*s*", (int)strcspn(package, "-"), package);
	json_t *words = fsd_words("dpkg-query", "--show",
				  "--showformat=${db:Status-Status} ${Package} ${Depends}\\n",
				  json_string_value(pattern), NULL);
	AUTO_FREE char *text = NULL;

	if (fsd_step_ask(w, (struct fsd_call){.words = words}, &text))
		return -EIO;
	for (char *rest = text, *line; *version && (line = strsep(&rest, "\n"));) {
		json_auto_t *its = fsd_words_of(line, " ,:");
		json_auto_t *before = NULL;

		if (!strcmp(fsd_word(its, 0), "config-files") ||
		    !strcmp(fsd_word(its, 1), package) || !fsd_words_have(its, package))
			continue;
		if (json_string_length(*version) > PLUGINS_BYTES)
			break;
		before = *version;
		*version = json_sprintf("%s + %s", json_string_value(before), fsd_word(its, 1));
	}
	return 0;
}

static int find_version(struct fsd_workload *w, const char *file, const char *program, json_t **out)
{
	json_auto_t *package = NULL;
	json_auto_t *state = NULL;
	AUTO_FREE char *text = NULL;
	bool is_packaged; /* otherwise the package may be that of an interpreter */
	json_t *words;

	if (fsd_unit_find_package(w, file, &package))
		return -EIO;
	is_packaged = package;
	if (fsd_unit_find_package(w, program, &package))
		return -EIO;
	if (!package) {
		*out = checksum_of(program);
		return 0;
	}
	words = fsd_words("dpkg-query", "--show", "--showformat=${db:Status-Status} ${Version} ",
			  fsd_word(package, 0), NULL);
	if (fsd_step_ask(w, (struct fsd_call){.words = words}, &text))
		return -EIO;
	state = fsd_words_of(text, " ");
	if (!strcmp(fsd_word(state, 0), "config-files"))
		return fsd_fail(w->error, -ENOENT, "the package %s was removed: install it again",
				fsd_word(package, 0));
	*out = json_sprintf("%s %s", fsd_word(package, 0), fsd_word(state, 1));
	return is_packaged ? add_plugins(w, fsd_word(package, 0), out) : 0;
}

/* Adds the names of the packages that own `directory` to the sorted array `names`. */
static int add_owners(struct fsd_workload *w, const char *directory, json_t *names)
{
	json_t *words = fsd_words("dpkg-query", "--search", directory, NULL);
	AUTO_FREE char *text = NULL;
	const int rv = fsd_step_ask(w, (struct fsd_call){.words = words}, &text);
	char *end = rv ? NULL : strstr(text, ": /");
	json_auto_t *owners = NULL;

	if (!end)
		return rv == -EIO || rv == -ENOENT ? 0 : rv;
	*end = '\0';
	owners = fsd_words_of(text, ", ");
	for (size_t i = 0; json_array_size(owners) <= OWNERS_MAX && i < json_array_size(owners);
	     i++)
		fsd_words_insert(names, fsd_word(owners, i));
	return 0;
}

/* Sets `*out` to an array of "NAME VERSION". A removed package may still own a directory, and does not count. */
static int find_owners(struct fsd_workload *w, json_t **out)
{
	AUTO_FREE struct fsd_binding *bindings = fsd_layout_read(w->mountpoint);
	json_auto_t *names = json_array();
	AUTO_FREE char *text = NULL;
	int rv = w->mountpoint[0] ? add_owners(w, w->mountpoint, names) : 0;

	for (const struct fsd_binding *b = bindings; !rv && b && b->path[0] && !b->is_left; b++)
		rv = add_owners(w, b->path, names);
	if (!rv && json_array_size(names)) {
		json_t *words =
			fsd_words("dpkg-query", "--show",
				  "--showformat=${db:Status-Status} ${Package} ${Version}\\n",
				  NULL);

		rv = fsd_step_ask(w, (struct fsd_call){.words = fsd_words_and(words, names)},
				  &text);
	}
	*out = json_array();
	for (char *rest = text, *line; !rv && (line = strsep(&rest, "\n"));)
		if (strcmp(strsep(&line, " "), "config-files") != 0 && line)
			fsd_words_insert(*out, line);
	return rv;
}

static int prove_owners(struct fsd_workload *w, struct fsd_fingerprint *f)
{
	json_auto_t *owners = json_incref(json_object_get(w->answers, "owners"));
	const int rv = owners ? 0 : find_owners(w, &owners);

	if (!rv)
		json_object_set(w->answers, "owners", owners);
	for (size_t i = 0; !rv && i < json_array_size(owners); i++)
		fsd_release_add(f, fsd_word(owners, i));
	return rv;
}

int fsd_unit_prove_version(struct fsd_workload *w, const char *file, const char *program,
			   struct fsd_fingerprint *f)
{
	const char *code = fsd_proof_covers(w, program) ? program : "";
	json_auto_t *version = NULL;
	int rv;

	fsd_proof_expire(w, fsd_proof_stamp(FSD_PROOF_PACKAGES) + fsd_proof_stamp(file) +
				    fsd_proof_stamp(code));
	version = json_incref(json_object_get(w->answers, "version"));
	rv = version ? 0 : find_version(w, file, code, &version);
	if (!rv)
		json_object_set(w->answers, "version", version ? version : json_null());
	if (json_is_string(version))
		fsd_release_add_to_both(f, json_string_value(version));
	return rv ? rv : prove_owners(w, f);
}
