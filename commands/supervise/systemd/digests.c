/* See digests.h. A digest is the start of an HMAC-SHA-256 in base64. */
#include "supervise/systemd/digests.h"

#include <ctype.h>
#include <fcntl.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include "base/paths.h"
#include "base/text.h"
#include "client/units.h"
#include "conditions/uses.h"
#include "scope.h"
#include "supervise/base/step.h"

#define PURPOSE "dqlitefs configuration"
#define FILE_MAX_BYTES (1 << 20)
#define DIGESTS_MAX 2

static void add_addresses(const char ***names, const char *floating)
{
	AUTO_STRV const char **moving = fsd_strv_split(floating, ",/%@[]\n");
	struct ifaddrs *all;
	char text[NI_MAXHOST];

	if (getifaddrs(&all))
		return;
	for (const struct ifaddrs *a = all; a; a = a->ifa_next)
		if (a->ifa_addr && !(a->ifa_flags & IFF_LOOPBACK) &&
		    !getnameinfo(a->ifa_addr, sizeof(struct sockaddr_in6), text, sizeof(text), NULL,
				 0, NI_NUMERICHOST) &&
		    !fsd_strv_contains(moving, text))
			fsd_strv_add(names, text);
	freeifaddrs(all);
}

const char **fsd_digests_own_names(const char *floating)
{
	char host[HOST_NAME_MAX + 1] = "";
	const char **names = NULL;

	gethostname(host, sizeof(host) - 1);
	fsd_strv_add(&names, host);
	*strchrnul(host, '.') = '\0';
	fsd_strv_add(&names, host);
	add_addresses(&names, floating);
	return names;
}

/* Without that, all files would get the same digest. */
static bool openssl_accepts(const char *key)
{
	uint8_t mac[EVP_MAX_MD_SIZE];

	return HMAC(EVP_sha256(), key, (int)strlen(key), (const uint8_t *)"", 0, mac, NULL);
}

bool fsd_digester_open(struct fsd_digester *d, const char *mountpoint, const char *floating)
{
	char path[PATH_MAX];

	*d = (struct fsd_digester){0};
	snprintf(path, sizeof(path), FSD_UNITS_ETC "/setup/%s.secret",
		 FSD_UNITS_INSTANCE(mountpoint));
	if (fsd_text_read_file(path, FILE_MAX_BYTES, &d->secrets))
		return false;
	for (char *rest = d->secrets, *line; (line = strsep(&rest, "\n"));) {
		line = fsd_text_trim(line);
		if (line[0] && line[0] != '#')
			d->key = line;
	}
	if (!d->key || !openssl_accepts(d->key)) {
		free(d->secrets);
		return false;
	}
	d->own_names = fsd_digests_own_names(floating);
	return true;
}

void fsd_digester_close(struct fsd_digester *d)
{
	free(d->secrets);
	fsd_strv_clear(&d->own_names);
}

ssize_t fsd_digests_read_file(const char *path, char **text)
{
	AUTO_CLOSE const int fd = fsd_path_open(path, O_RDONLY | O_NONBLOCK);
	struct stat about;
	size_t size;
	ssize_t len;

	if (fd < 0 || fstat(fd, &about) || !S_ISREG(about.st_mode))
		return -ENOENT;
	size = (size_t)MIN(about.st_size, FILE_MAX_BYTES);
	*text = calloc(1, size + 1);
	len = *text ? read(fd, *text, size) : -1;
	return len < 0 ? -errno : len;
}

/* Appends the digest to `digests`, unless it is there. */
static void add_digest(const struct fsd_digester *d, const char *path, const char *bytes,
		       size_t len, char *digests)
{
	struct {
		char purpose[sizeof(PURPOSE)];
		uint8_t path[SHA256_DIGEST_LENGTH], content[SHA256_DIGEST_LENGTH];
	} message = {.purpose = PURPOSE};
	uint8_t mac[EVP_MAX_MD_SIZE] = {0};
	char digest[16];

	SHA256((const uint8_t *)path, strlen(path), message.path);
	SHA256((const uint8_t *)bytes, len, message.content);
	HMAC(EVP_sha256(), d->key, (int)strlen(d->key), (const uint8_t *)&message, sizeof(message),
	     mac, NULL);
	EVP_EncodeBlock((uint8_t *)digest, mac, FSD_USES_DIGEST_LEN);
	digest[FSD_USES_DIGEST_LEN] = '\0';
	if (!fsd_uses_has_digest(digests, digest))
		memcpy(digests + strlen(digests), digest, FSD_USES_DIGEST_LEN + 1);
}

/* Cuts each occurrence of `name` as a whole word out of `text`. */
static void cut_name(char *text, const char *name)
{
	const size_t len = strlen(name);
	char *to = text, before = ' ';

	for (const char *from = text; *from;) {
		if (len && !isalnum((unsigned char)before) && !strncasecmp(from, name, len) &&
		    !isalnum((unsigned char)from[len]))
			from += len;
		else
			before = *to++ = *from++;
	}
	*to = '\0';
}

void fsd_digests_cut_names(char *text, const char *const *names)
{
	FSD_EACH_STRING(name, names)
		cut_name(text, name);
}

json_t *fsd_digests_of(const struct fsd_digester *d, const char *path, const char *text, size_t len)
{
	char digests[DIGESTS_MAX * FSD_USES_DIGEST_LEN + 1] = "";
	char *rest = strlen(text) == len ? strdup(text) : NULL;

	add_digest(d, path, text, len, digests);
	if (rest) {
		fsd_digests_cut_names(rest, d->own_names);
		add_digest(d, path, rest, strlen(rest), digests);
	}
	free(rest);
	return json_string(digests);
}
