/* See proof.h. */
#include "supervise/base/proof.h"

#include <arpa/inet.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <xxhash.h>
#include "base/json.h"
#include "base/paths.h"
#include "base/text.h"
#include "base/values.h"
#include "client/layout.h"
#include "scope.h"
#include "supervise/base/step.h"

#define PUNCTUATION " \t\r\n\"'\\=:,/@"
#define SYSTEM_PATH "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

void fsd_fingerprint_add_version(struct fsd_fingerprint *f, const char *format, ...)
{
	const size_t used = strlen(f->version);
	char text[sizeof(f->version)];
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	if (used + strlen(", ") + strlen(text) < sizeof(f->version))
		stpcpy(stpcpy(f->version + used, used ? ", " : ""), text);
	else
		fsd_fingerprint_add(f, "version", text);
}

static bool names_a_secret(const char *text)
{
	return strcasestr(text, "pass") || strcasestr(text, "secret") ||
	       strcasestr(text, "token") || strcasestr(text, "key");
}

static uint16_t hash_words(const char *part, const char *const *words, const char *host)
{
	uint64_t hash = XXH64(part, strlen(part), 0);
	struct in_addr unused;

	FSD_EACH_STRING(word, words) {
		if (strcspn(word, ".") == strlen(host) && !strncmp(word, host, strlen(host)))
			word += strlen(host);
		if (inet_pton(AF_INET, word, &unused) != 1)
			hash = XXH64(word, strlen(word), hash);
		if (names_a_secret(word))
			break;
	}
	return (uint16_t)hash;
}

void fsd_fingerprint_add(struct fsd_fingerprint *f, const char *part, const char *setting)
{
	AUTO_STRV const char **words = fsd_strv_split(setting, PUNCTUATION);
	char host[HOST_NAME_MAX + 1] = "";

	if (!words)
		return;
	gethostname(host, sizeof(host) - 1);
	*strchrnul(host, '.') = '\0';
	f->checksum += hash_words(part, words, "");
	f->nameless_checksum += hash_words(part, words, host);
}

void fsd_fingerprint_add_json(struct fsd_fingerprint *f, const char *part, const json_t *value)
{
	char line[FSD_STRV_LINE_SIZE];

	snprintf(line, sizeof(line), "%s", json_is_string(value) ? json_string_value(value) : "");
	FSD_EACH_TEXT(word, value)
		FSD_APPEND(line, "%s ", word);
	fsd_fingerprint_add(f, part, line);
}

bool fsd_proof_is_within_any(const char *path, const char *const *folders)
{
	FSD_EACH_STRING(folder, folders)
		if (folder[0] == '/' && fsd_path_within(path, folder))
			return true;
	return false;
}

bool fsd_proof_covers(const struct fsd_workload *w, const char *path)
{
	return path[0] == '/' && !fsd_layout_covers(w->mountpoint, path) &&
	       !fsd_proof_is_within_any(path, FSD_STRV("/run", "/var/run", "/tmp"));
}

void fsd_proof_mention(struct fsd_workload *w, const char *path)
{
	char trimmed[PATH_MAX];

	if (!w->mentions || strncmp(path, "/etc/", strlen("/etc/")) != 0)
		return;
	snprintf(trimmed, sizeof(trimmed), "%s", path);
	while (trimmed[strlen(trimmed) - 1] == '/')
		trimmed[strlen(trimmed) - 1] = '\0';
	fsd_strv_add_sorted(&w->mentions->paths, trimmed);
}

void fsd_proof_note_numbers(const char *text, json_t *numbers)
{
	static const char digits[] = "0123456789";

	while (*(text += strcspn(text, digits))) {
		const size_t len = strspn(text, digits);

		if (len == 4 || len == 5)
			json_object_setn_new(numbers, text, len, json_true());
		text += len;
	}
}

int fsd_proof_need_path(struct fsd_workload *w, const char *what, const char *path)
{
	fsd_proof_mention(w, path);
	if (!fsd_proof_covers(w, path) || !access(path, F_OK))
		return 0;
	return fsd_step_fail(w, -ENOENT, "the %s %s is missing: create it as on the other machines",
			     what, path);
}

static bool is_in_path(const char *name, const char *list)
{
	char path[PATH_MAX];

	FSD_EACH_PART(directory, list, ":") {
		snprintf(path, sizeof(path), "%s/%s", directory, name);
		if (!access(path, X_OK))
			return true;
	}
	return false;
}

int fsd_proof_need_program(struct fsd_workload *w, const char *what, const char *name)
{
	if (strchr(name, '/') ? !fsd_proof_covers(w, name) || !access(name, X_OK)
			      : is_in_path(name, getenv("PATH")) || is_in_path(name, SYSTEM_PATH))
		return 0;
	return fsd_step_fail(w, -ENOENT, "the %s %s is missing or not executable: %s", what, name,
			     fsd_step_install_it(w));
}

uint64_t fsd_proof_stamp(const char *path)
{
	struct stat about;

	if (stat(path, &about) || !S_ISREG(about.st_mode))
		return 0;
	return XXH64(&about.st_ctim, sizeof(about.st_ctim), about.st_ino + (uint64_t)about.st_size);
}

void fsd_proof_expire(struct fsd_workload *w, uint64_t stamp)
{
	if (fsd_number_at(w->answers, "stamp") != stamp)
		json_object_clear(w->answers);
	json_object_set_new(w->answers, "stamp", fsd_number_json(stamp));
}
