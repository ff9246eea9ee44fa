/* See release.h. */
#include "supervise/base/release.h"

#include <stdio.h>
#include <string.h>
#include <xxhash.h>
#include "base/json.h"
#include "scope.h"
#include "supervise/base/kind.h"
#include "supervise/base/step.h"

static bool has_part(const char *release, const char *part)
{
	for (const char *at = release; *at; at += strcspn(at, ","), at += strspn(at, ", "))
		if (!strncmp(at, part, strlen(part)) && strchr(", ", at[strlen(part)]))
			return true;
	return false;
}

void fsd_release_add(struct fsd_fingerprint *f, const char *part)
{
	const size_t used = strlen(f->release);

	if (!has_part(f->release, part) && used + strlen(", ") + strlen(part) < sizeof(f->release))
		stpcpy(stpcpy(f->release + used, used ? ", " : ""), part);
}

void fsd_release_add_to_both(struct fsd_fingerprint *f, const char *part)
{
	fsd_fingerprint_add_version(f, "%s", part);
	fsd_release_add(f, part);
}

/* Continues `hash` over a list of words. An absent list counts as an empty one. */
static uint64_t hash_words(const json_t *words, uint64_t hash)
{
	FSD_EACH_TEXT(word, words)
		hash = XXH64(word, strlen(word), hash);
	return hash + 1;
}

/* Hashes the layers, and the settings that choose what runs in them. Unlike the ID, those are the same in both of Docker's stores.
 * NULL: `text`, the output of `image inspect`, names no layers. */
static json_t *content_hash(const char *text)
{
	json_auto_t *images = json_loads(text, JSON_ALLOW_NUL, NULL);
	const json_t *image = json_array_get(images, 0), *config = json_object_get(image, "Config");
	const json_t *layers = fsd_at(image, "RootFS.Layers");
	uint64_t hash = hash_words(layers, 0);

	hash = hash_words(json_object_get(config, "Entrypoint"), hash);
	hash = hash_words(json_object_get(config, "Cmd"), hash);
	hash = hash_words(json_object_get(config, "Env"), hash);
	return json_array_size(layers) ? json_sprintf("%016llx", (unsigned long long)hash) : NULL;
}

/* A container can outlive its image. Then only the ID is known. */
int fsd_release_add_image(struct fsd_workload *w, struct fsd_fingerprint *f, const char *service,
			  const char *id)
{
	const char *digits = strchr(id, ':') ? strchr(id, ':') + 1 : id;
	const char *blank = service[0] ? " " : "";
	json_auto_t *hash = json_incref(json_object_get(w->answers, id));
	AUTO_FREE char *text = NULL;
	char part[sizeof(f->release)];

	if (!hash && id[0]) {
		const struct fsd_call call = FSD_CALL(w->kind->is_container ? w->engine : "podman",
						      "image", "inspect", id);
		const int rv = fsd_step_ask(w, call, &text);

		if (rv && rv != -EIO)
			return rv;
		hash = rv ? NULL : content_hash(text);
		if (hash)
			json_object_set(w->answers, id, hash);
	}
	fsd_fingerprint_add_version(f, "%s%simage %.12s", service, blank, digits);
	snprintf(part, sizeof(part), "%s%simage %.12s", service, blank,
		 hash ? json_string_value(hash) : digits);
	fsd_release_add(f, part);
	return 0;
}
