/* dqlitefs tls init|issue|show: an authority for one cluster, and certificates for its nodes. Others' certificates
 * work as well: `mount --tls DIR` wants ca.crt, and node.crt and node.key or tls.crt and tls.key. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include "backup/tree/destination.h"
#include "base/identity.h"
#include "cli/command.h"
#include "client/cli.h"

#define DAY_SECONDS (24L * 3600)
#define CA_DAYS 3650
#define NODE_DAYS 825
#define BACKDATED_SECONDS 3600 /* clocks differ */

/* ---- files -------------------------------------------------------------------------------- */

static int complain_of(const char *what, const char *path)
{
	const char *reason = ERR_reason_error_string(ERR_peek_last_error());

	fsd_complain("cannot %s %s: %s", what, path, reason ? reason : strerror(errno));
	return FSD_EXIT_FAILED;
}

/* It must not be there. A key is its owner's alone. */
static FILE *create(const char *dir, const char *name, mode_t mode)
{
	char path[PATH_MAX];
	FILE *file;
	int fd;

	ERR_clear_error();
	snprintf(path, sizeof(path), "%s/%s", dir, name);
	fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, mode);
	file = fd < 0 ? NULL : fdopen(fd, "w");
	if (!file)
		complain_of("make", path);
	return file;
}

static int write_pair(const char *dir, const char *stem, X509 *cert, EVP_PKEY *key)
{
	char name[64];
	FILE *file;
	bool good;

	snprintf(name, sizeof(name), "%s.key", stem);
	file = create(dir, name, 0600);
	if (!file)
		return FSD_EXIT_FAILED;
	good = PEM_write_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL) == 1;
	if (fclose(file) || !good)
		return complain_of("write in", dir);
	snprintf(name, sizeof(name), "%s.crt", stem);
	file = create(dir, name, 0644);
	if (!file)
		return FSD_EXIT_FAILED;
	good = PEM_write_X509(file, cert) == 1;
	return fclose(file) || !good ? complain_of("write in", dir) : 0;
}

static FILE *open_in(const char *dir, const char *name, char path[PATH_MAX])
{
	ERR_clear_error();
	snprintf(path, PATH_MAX, "%s/%s", dir, name);
	return fopen(path, "re");
}

static X509 *read_certificate(const char *dir, const char *name)
{
	char path[PATH_MAX];
	FILE *file = open_in(dir, name, path);
	X509 *cert = NULL;

	if (file) {
		cert = PEM_read_X509(file, NULL, NULL, NULL);
		fclose(file);
	}
	if (!cert)
		complain_of("read", path);
	return cert;
}

static EVP_PKEY *read_key(const char *dir, const char *name)
{
	char path[PATH_MAX];
	FILE *file = open_in(dir, name, path);
	EVP_PKEY *key = NULL;

	if (file) {
		key = PEM_read_PrivateKey(file, NULL, NULL, NULL);
		fclose(file);
	}
	if (!key)
		complain_of("read", path);
	return key;
}

static int make_directory(const char *dir)
{
	const int fd = fsd_destination_open(dir, 0700, NULL);

	if (fd >= 0)
		close(fd);
	return fd < 0 ? FSD_EXIT_FAILED : 0;
}

/* ---- certificates ------------------------------------------------------------------------- */

static bool extend(X509 *cert, X509 *issuer, int nid, const char *value)
{
	X509V3_CTX ctx;
	X509_EXTENSION *extension;
	bool good;

	X509V3_set_ctx(&ctx, issuer, cert, NULL, NULL, 0);
	extension = X509V3_EXT_conf_nid(NULL, &ctx, nid, value);
	good = extension && X509_add_ext(cert, extension, -1) == 1;
	X509_EXTENSION_free(extension);
	return good;
}

static EVP_PKEY *new_key(void)
{
	EVP_PKEY *key = EVP_EC_gen("P-256");

	if (!key)
		complain_of("make", "a key");
	return key;
}

static bool set_serial(X509 *cert)
{
	BIGNUM *number = BN_new();
	bool good = number && BN_rand(number, 127, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY) == 1 &&
		    BN_to_ASN1_INTEGER(number, X509_get_serialNumber(cert));

	BN_free(number);
	return good;
}

/* Ed25519 and Ed448 hash by themselves, and take no digest. */
static const EVP_MD *digest_for(EVP_PKEY *key)
{
	return EVP_PKEY_is_a(key, "ED25519") || EVP_PKEY_is_a(key, "ED448") ? NULL : EVP_sha256();
}

/* `ca` NULL: of an authority, signed by itself. NULL: it failed, and the reason is printed. */
static X509 *certify(EVP_PKEY *key, const char *name, long days, X509 *ca, EVP_PKEY *ca_key)
{
	X509 *cert = X509_new(), *issuer = ca ? ca : cert;
	X509_NAME *subject = cert ? X509_get_subject_name(cert) : NULL;
	bool good;

	good = cert && X509_set_version(cert, X509_VERSION_3) == 1 && set_serial(cert) &&
	       X509_gmtime_adj(X509_getm_notBefore(cert), -BACKDATED_SECONDS) &&
	       X509_gmtime_adj(X509_getm_notAfter(cert), days * DAY_SECONDS) &&
	       X509_set_pubkey(cert, key) == 1 &&
	       X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8, (const unsigned char *)name,
					  -1, -1, 0) == 1 &&
	       X509_set_issuer_name(cert, X509_get_subject_name(issuer)) == 1 &&
	       extend(cert, issuer, NID_subject_key_identifier, "hash") &&
	       extend(cert, issuer, NID_basic_constraints,
		      ca ? "critical,CA:FALSE" : "critical,CA:TRUE,pathlen:0") &&
	       extend(cert, issuer, NID_key_usage,
		      ca ? "critical,digitalSignature" : "critical,keyCertSign,cRLSign") &&
	       (!ca || extend(cert, issuer, NID_ext_key_usage, "serverAuth,clientAuth")) &&
	       X509_sign(cert, ca ? ca_key : key, digest_for(ca ? ca_key : key)) > 0;
	if (good)
		return cert;
	complain_of("make a certificate for", name);
	X509_free(cert);
	return NULL;
}

static void print_certificate(const char *file, X509 *cert)
{
	char name[256] = "", until[32] = "?";
	struct tm tm = {0};

	X509_NAME_get_text_by_NID(X509_get_subject_name(cert), NID_commonName, name, sizeof(name));
	if (ASN1_TIME_to_tm(X509_get0_notAfter(cert), &tm) == 1)
		strftime(until, sizeof(until), "%Y-%m-%d", &tm);
	printf("%-9s %s, valid until %s%s\n", file, name, until,
	       X509_cmp_current_time(X509_get0_notAfter(cert)) < 0 ? ": EXPIRED" : "");
}

/* ---- the commands ------------------------------------------------------------------------- */

static int init(const char *dir)
{
	EVP_PKEY *key = new_key();
	char name[64]; /* two authorities of one name would be taken for one */
	X509 *cert;
	int rv;

	snprintf(name, sizeof(name), "dqlitefs cluster %08" PRIx32, fsd_identity_random32());
	cert = key ? certify(key, name, CA_DAYS, NULL, NULL) : NULL;
	rv = cert ? make_directory(dir) : FSD_EXIT_FAILED;

	if (!rv)
		rv = write_pair(dir, "ca", cert, key);
	if (!rv) {
		print_certificate("ca.crt", cert);
		printf("keep ca.key safe: anyone who has it can join the cluster\n"
		       "next, for each node: dqlitefs tls issue %s NODE\n",
		       dir);
	}
	X509_free(cert);
	EVP_PKEY_free(key);
	return rv;
}

static int write_node(const char *dir, const char *name, X509 *ca, EVP_PKEY *ca_key)
{
	EVP_PKEY *key = new_key();
	X509 *cert = key ? certify(key, name, NODE_DAYS, ca, ca_key) : NULL;
	FILE *file = cert ? create(dir, "ca.crt", 0644) : NULL;
	bool good = file && PEM_write_X509(file, ca) == 1;
	int rv = FSD_EXIT_FAILED;

	if (file && (fclose(file) || !good))
		complain_of("write in", dir);
	else if (file)
		rv = write_pair(dir, "node", cert, key);
	if (!rv)
		print_certificate("node.crt", cert);
	X509_free(cert);
	EVP_PKEY_free(key);
	return rv;
}

static bool has_certificate(const char *dir)
{
	char path[PATH_MAX + 16];

	snprintf(path, sizeof(path), "%s/node.crt", dir);
	return !access(path, F_OK);
}

/* Nodes would refuse what any other pair signs. */
static bool can_sign(const char *dir, X509 *ca, EVP_PKEY *key)
{
	if (X509_check_private_key(ca, key) != 1)
		fsd_complain("%s/ca.key is not the key of the first certificate in %s/ca.crt", dir,
			     dir);
	else if (!X509_check_ca(ca))
		fsd_complain("%s/ca.crt is not an authority's certificate: it lacks CA:TRUE", dir);
	else if (X509_cmp_current_time(X509_get0_notAfter(ca)) < 0)
		fsd_complain("%s/ca.crt has expired: make a new authority with 'dqlitefs tls init'",
			     dir);
	else
		return true;
	return false;
}

static int issue(const char *dir, const char *name)
{
	char node_dir[PATH_MAX];
	EVP_PKEY *key;
	X509 *ca;
	int rv;

	if (strchr(name, '/') || !name[0] || strlen(name) > 64) {
		fsd_complain("'%s' is not a valid node name: use the host name, for example", name);
		return FSD_EXIT_USAGE;
	}
	ca = read_certificate(dir, "ca.crt");
	key = ca ? read_key(dir, "ca.key") : NULL;
	snprintf(node_dir, sizeof(node_dir), "%s/%s", dir, name);
	rv = key && can_sign(dir, ca, key) ? make_directory(node_dir) : FSD_EXIT_FAILED;
	if (!rv && has_certificate(node_dir)) {
		fsd_complain(
			"%s has a certificate: to renew it, move that directory away, and issue "
			"another",
			node_dir);
		rv = FSD_EXIT_FAILED;
	}
	if (!rv)
		rv = write_node(node_dir, name, ca, key);
	if (!rv)
		printf("copy the directory %s to that node, and mount there with --tls and its path\n",
		       node_dir);
	X509_free(ca);
	EVP_PKEY_free(key);
	return rv;
}

static int show(const char *dir)
{
	static const char *const files[] = {"ca.crt", "node.crt", "tls.crt"};
	int found = 0;

	for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
		char path[PATH_MAX];
		X509 *cert;

		snprintf(path, sizeof(path), "%s/%s", dir, files[i]);
		if (access(path, F_OK))
			continue;
		cert = read_certificate(dir, files[i]);
		if (!cert)
			return FSD_EXIT_FAILED;
		print_certificate(files[i], cert);
		X509_free(cert);
		found++;
	}
	if (!found)
		fsd_complain("there are no certificates in %s: see 'dqlitefs help tls'", dir);
	return found ? 0 : FSD_EXIT_FAILED;
}

int fsd_cmd_tls(int argc, char **argv)
{
	if (fsd_next_option(argc, argv) != -1)
		return FSD_EXIT_USAGE;
	argc -= optind;
	argv += optind;
	if (argc == 2 && !strcmp(argv[0], "init"))
		return init(argv[1]);
	if (argc == 3 && !strcmp(argv[0], "issue"))
		return issue(argv[1], argv[2]);
	if (argc == 2 && !strcmp(argv[0], "show"))
		return show(argv[1]);
	return fsd_subcommand_misused("tls", argv[0]);
}
