/* See site.h. */
#include "client/site.h"

#include <netdb.h>
#include <openssl/ssl.h>
#include <regex.h>
#include <signal.h>
#include <string.h>
#include "base/addr.h"
#include "base/child.h"
#include "base/json.h"
#include "base/strv.h"
#include "base/text.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/units.h"
#include "scope.h"

#define REQUEST_S 8
#define HANDSHAKE_S 3
#define BLANKS " \t\r\n"

bool fsd_url_parse(const char *text, struct fsd_url *out)
{
	/* Stricter than curl, so that both find the same host. With another one, curl would ignore --connect-to. */
	static const char pattern[] =
		"^http(s)?://([^/?#@]*@)?([a-z0-9._-]+|\\[[0-9a-f:]+\\])(:([0-9]{1,5}))?([/?#].*)?$";
	enum { SECURE = 1, HOST = 3, PORT = 5, PARTS };
	regmatch_t parts[PARTS];
	regex_t regex;

	out->port = 0;
	if (regcomp(&regex, pattern, REG_EXTENDED | REG_ICASE))
		abort();
	if (strlen(text) < sizeof(out->text) && !strpbrk(text, " \t\r\n\"\\") &&
	    !regexec(&regex, text, PARTS, parts, 0)) {
		const char *host = text + parts[HOST].rm_so;

		strcpy(out->text, text);
		snprintf(out->shown, sizeof(out->shown), "%.*s//%.*s", (int)strcspn(text, "/"),
			 text, (int)strcspn(host, "?#"), host);
		snprintf(out->host, sizeof(out->host), "%.*s",
			 (int)(parts[HOST].rm_eo - parts[HOST].rm_so), host);
		out->port = parts[SECURE].rm_so < 0 ? FSD_HTTP_PORT : FSD_HTTPS_PORT;
		if (parts[PORT].rm_so >= 0)
			out->port = (unsigned)strtoul(text + parts[PORT].rm_so, NULL, 10);
	}
	regfree(&regex);
	if (out->port && out->port <= UINT16_MAX)
		return true;
	fsd_complain(
		"--url: give a URL such as https://app.example.org/login, with the host's name in ASCII");
	return false;
}

bool fsd_url_of_setup(const char *mountpoint, struct fsd_url *out)
{
	json_auto_t *record = fsd_units_record(mountpoint);

	return !fsd_at(record, "url") || fsd_url_parse(fsd_text_at(record, "url"), out);
}

/* The format is that of hosts(5): an address, and then its names. */
static bool is_in_hosts(const char *name)
{
	FILE *file = fopen("/etc/hosts", "re");
	AUTO_FREE char *line = NULL;
	bool is_found = false;

	for (size_t size = 0; file && !is_found && getline(&line, &size, file) > 0;) {
		char *rest;

		line[strcspn(line, "#")] = '\0';
		strtok_r(line, BLANKS, &rest);
		for (const char *word; (word = strtok_r(NULL, BLANKS, &rest));)
			is_found |= !strcasecmp(word, name);
	}
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
	if (file)
		fclose(file);
	return is_found;
}

json_t *fsd_url_why_local(const struct fsd_url *url)
{
	json_auto_t *address = json_sprintf("%s:%u", url->host, url->port);
	char why[FSD_LOOPBACK_WHY_SIZE];

	if (fsd_addr_is_loopback_here(json_string_value(address), why))
		return fsd_bytes_json(why);
	if (is_in_hosts(url->host))
		return json_sprintf("%s is in this machine's /etc/hosts", url->host);
	return fsd_addr_is_loopback(json_string_value(address))
		       ? json_sprintf("%s is a loopback address", url->host)
		       : NULL;
}

json_t *fsd_site_request(const struct fsd_url *url, const char *host)
{
	return fsd_site_request_within(url, host, REQUEST_S);
}

json_t *fsd_site_request_within(const struct fsd_url *url, const char *host, unsigned seconds)
{
	const bool is_ipv6 = host && strchr(host, ':');
	char config[2 * sizeof(*url)], cause[256];
	/* Every user can read a command line, so the URL is in the input. A login's redirects may need cookies. */
	FSD_AUTO_CHILD struct fsd_child curl = {.argv = FSD_STRV("curl", "--disable", "--config",
								 "-", "-fsSL", "--globoff",
								 "--proto", "=http,https",
								 "--noproxy", "*", "--cookie", "",
								 "--output", "/dev/null"),
						.input = config,
						/* for a curl that misses its own limit */
						.timeout_ms = (seconds + 1) * 1000ULL,
						.death_signal = SIGKILL};

	snprintf(config, sizeof(config), "url = \"%s\"\nconnect-timeout = %d\nmax-time = %u\n",
		 url->text, REQUEST_S, seconds);
	if (host)
		FSD_APPEND(config, "connect-to = \"%s::%s%s%s:\"\n", url->host, is_ipv6 ? "[" : "",
			   host, is_ipv6 ? "]" : "");
	if (!fsd_child_run(&curl))
		return NULL;
	if (!curl.errors[0])
		return json_sprintf("curl %s", curl.failure);
	snprintf(cause, sizeof(cause), "%.*s", (int)strcspn(curl.errors, "\n"), curl.errors);
	return fsd_bytes_json(cause);
}

/* Returns a socket whose calls time out, or -1. */
static int connect_to_https(const char *host)
{
	const struct timeval limit = {.tv_sec = HANDSHAKE_S};
	struct addrinfo *found;
	int fd;

	if (getaddrinfo(host, "443", &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found))
		return -1;
	fd = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd >= 0 && (setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit)) ||
			setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit)) ||
			connect(fd, found->ai_addr, found->ai_addrlen)))
		close(TAKE_FD(fd));
	freeaddrinfo(found);
	return fd;
}

json_t *fsd_site_check_dates(const char *host)
{
	AUTO_CLOSE const int fd = connect_to_https(host);
	const sighandler_t previous = signal(SIGPIPE, SIG_IGN);
	SSL_CTX *context = SSL_CTX_new(TLS_client_method());
	SSL *ssl = context && fd >= 0 ? SSL_new(context) : NULL;
	const X509 *certificate = ssl && SSL_set_fd(ssl, fd) && SSL_connect(ssl) > 0
					  ? SSL_get0_peer_certificate(ssl)
					  : NULL;
	const char *cause = NULL;

	if (!certificate)
		cause = "it shows no certificate";
	else if (X509_cmp_current_time(X509_get0_notAfter(certificate)) <= 0)
		cause = "its certificate has expired";
	else if (X509_cmp_current_time(X509_get0_notBefore(certificate)) >= 0)
		cause = "its certificate is not valid yet";
	SSL_free(ssl);
	SSL_CTX_free(context);
	signal(SIGPIPE, previous);
	return cause ? json_sprintf("%s (see docs/recipes/https.md)", cause) : NULL;
}
