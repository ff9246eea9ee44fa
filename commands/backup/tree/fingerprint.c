/* A fingerprint is the SHA-256 of: the numbers of the entry | the sum of its attributes | the link's target or the content. */
#include "backup/tree/fingerprint.h"

#include <errno.h>
#include <string.h>
#include "scope.h"

/* Adds an extended attribute to a fingerprint. Their order is not kept, so their digests are combined with XOR. */
static int add_xattr(void *sum, const char *name, const void *value, size_t size)
{
	EVP_MD_CTX *digest = EVP_MD_CTX_new();
	struct fsd_fingerprint one;

	if (!digest || !EVP_DigestInit_ex(digest, EVP_sha256(), NULL)) {
		EVP_MD_CTX_free(digest);
		return -ENOMEM;
	}
	EVP_DigestUpdate(digest, name, strlen(name) + 1);
	EVP_DigestUpdate(digest, value, size);
	one = fsd_fingerprint_end(digest);
	for (size_t i = 0; i < sizeof(one.bytes); i++)
		((struct fsd_fingerprint *)sum)->bytes[i] ^= one.bytes[i];
	return 0;
}

EVP_MD_CTX *fsd_fingerprint_begin(const struct fsd_entry *e)
{
	const struct timespec mtime = S_ISDIR(e->st.st_mode) ? (struct timespec){0} : e->st.st_mtim;
	const int64_t numbers[] = {e->st.st_mode, e->st.st_uid, e->st.st_gid, mtime.tv_sec,
				   mtime.tv_nsec};
	struct fsd_fingerprint xattrs = {0};
	EVP_MD_CTX *digest = fsd_entry_each_xattr(e, add_xattr, &xattrs) ? NULL : EVP_MD_CTX_new();

	if (!digest || !EVP_DigestInit_ex(digest, EVP_sha256(), NULL)) {
		EVP_MD_CTX_free(digest);
		return NULL;
	}
	EVP_DigestUpdate(digest, numbers, sizeof(numbers));
	EVP_DigestUpdate(digest, &xattrs, sizeof(xattrs));
	if (S_ISLNK(e->st.st_mode) && e->target)
		EVP_DigestUpdate(digest, e->target, strlen(e->target));
	return digest;
}

struct fsd_fingerprint fsd_fingerprint_end(EVP_MD_CTX *digest)
{
	struct fsd_fingerprint result = {0};

	if (digest)
		EVP_DigestFinal_ex(digest, result.bytes, NULL);
	EVP_MD_CTX_free(digest);
	return result;
}

/* Adds a file's content to `digest`, from the data directory. False if the backing file is not what the mount shows: a local
 * file has none at that path, and uncommitted writes give the mount's file another time. */
static bool add_backing_file(EVP_MD_CTX *digest, const struct fsd_entry *e, int data_fd)
{
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(data_fd, e->path, &st);
	const void *bytes;
	ssize_t len;

	if (fd < 0 || !S_ISREG(e->st.st_mode))
		return fd >= 0;
	if (st.st_size != e->st.st_size ||
	    memcmp(&st.st_mtim, &e->st.st_mtim, sizeof(st.st_mtim)) != 0)
		return false;
	while ((len = fsd_entry_read_fd(&(struct fsd_entry){.fd = fd}, &bytes)) > 0)
		EVP_DigestUpdate(digest, bytes, (size_t)len);
	return !len;
}

bool fsd_fingerprint_matches(const struct fsd_fingerprint *wanted, struct fsd_entry e, int data_fd)
{
	EVP_MD_CTX *digest =
		S_ISLNK(e.st.st_mode) && fsd_entry_open(&e) ? NULL : fsd_fingerprint_begin(&e);
	const bool is_read =
		digest && (S_ISDIR(e.st.st_mode) || add_backing_file(digest, &e, data_fd));
	const struct fsd_fingerprint found = fsd_fingerprint_end(digest);

	return is_read && !memcmp(&found, wanted, sizeof(found));
}
