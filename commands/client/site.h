/* Asks a web site as a client does, by its name or at a chosen `host`, which is an address or a name. [main thread] */
#ifndef COMMANDS_CLIENT_SITE_H
#define COMMANDS_CLIENT_SITE_H

#include <jansson.h>

#define FSD_HTTP_PORT 80
#define FSD_HTTPS_PORT 443

struct fsd_url {
	char text[2048];  /* may hold a password */
	char shown[2048]; /* without the login and the query, which may be secret */
	char host[256];	  /* an IPv6 address has its brackets */
	unsigned port;	  /* 0: there is no URL */
};

/* Parses the value of --url. Returns false after an error message. */
bool fsd_url_parse(const char *text, struct fsd_url *out);

/* Reads the URL that `setup` has recorded for the mount point, which only root can. Leaves `out` as it is if there is none.
 * Returns false after an error message. */
bool fsd_url_of_setup(const char *mountpoint, struct fsd_url *out);

/* Does the URL's name mean something else on this machine than for a client: is it in /etc/hosts, or a loopback address? Returns the
 * cause as a new string, or NULL. May wait for a name server. */
json_t *fsd_url_why_local(const struct fsd_url *url);

/* Requests the URL with curl, at `host`, or with NULL by its name. Verifies the certificate, and follows redirects, within eight
 * seconds. Returns NULL after a status below 400, and otherwise the cause as a new string. */
json_t *fsd_site_request(const struct fsd_url *url, const char *host);
/* The same, but a server that has accepted the connection gets so long in all. */
json_t *fsd_site_request_within(const struct fsd_url *url, const char *host, unsigned seconds);

/* Gets the certificate that port 443 shows to a client without a server name. Returns NULL if it is within its dates, and
 * otherwise the cause as a new string. Neither its issuer nor its names matter. */
json_t *fsd_site_check_dates(const char *host);

#endif
