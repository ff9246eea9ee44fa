/* See members.h. */
#include "client/members.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include "base/addr.h"
#include "base/text.h"
#include "client/client.h"
#include "conditions/labels.h"
#include "scope.h"

#define DIGITS "0123456789"
#define HOST_CHARACTERS DIGITS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.:-_"
#define ID_LENGTH 8

/* What the user has typed, and its parts. */
struct wanted {
	const char *text;
	char host[FSD_ADDRESS_SIZE];
	char port[FSD_ADDRESS_SIZE]; /* "": any */
};

const char *fsd_members_label(const json_t *status, const json_t *entry, char out[FSD_SHOWN_SIZE])
{
	json_auto_t *label = fsd_label_addresses(status, fsd_text_at(entry, "address"));
	AUTO_FREE char *bytes = fsd_bytes_of(label);

	snprintf(out, FSD_SHOWN_SIZE, "%s", bytes && bytes[0] ? bytes : "-");
	return out;
}

/* ---- the forms ---------------------------------------------------------------------------------- */

static void parse(const char *text, struct wanted *out)
{
	const char *at = strrchr(text, '@'), *host = at ? at + 1 : text;
	const size_t length = strlen(host);
	const size_t bracket = host[0] == '[' && host[length - 1] == ']';

	out->text = text;
	if (!fsd_addr_split(host, out->host, out->port))
		return;
	out->port[0] = out->host[0] = '\0';
	if (length < sizeof(out->host))
		snprintf(out->host, sizeof(out->host), "%.*s", (int)(length - 2 * bracket),
			 host + bracket);
}

/* Gives the member's host and port. Returns whether that port is wanted. */
static bool has_port(const json_t *member, const struct wanted *w, char host[FSD_ADDRESS_SIZE],
		     char port[FSD_ADDRESS_SIZE])
{
	return w->host[0] && !fsd_addr_split(fsd_text_at(member, "address"), host, port) &&
	       (!w->port[0] || !strcmp(w->port, port));
}

static bool is_numeric(const char *host)
{
	return !host[strspn(host, DIGITS ".")];
}

static bool is_host(const char *host, const struct wanted *w)
{
	const size_t length = strlen(w->host);

	return host && !strncasecmp(host, w->host, length) &&
	       (!host[length] || (host[length] == '.' && !is_numeric(host)));
}

static bool fits_exactly(const json_t *member, const struct wanted *w)
{
	return w->text[0] &&
	       (fsd_says_at(member, "node", w->text) || fsd_says_at(member, "address", w->text));
}

static bool fits_name(const json_t *member, const struct wanted *w)
{
	AUTO_FREE char *name = fsd_bytes_of(fsd_at(member, "machine"));
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];

	return name && has_port(member, w, host, port) &&
	       (!strcasecmp(name, w->host) || !strcmp(name, w->text));
}

static bool fits_host(const json_t *member, const struct wanted *w)
{
	AUTO_FREE char *name = fsd_bytes_of(fsd_at(member, "machine"));
	AUTO_FREE char *reported = fsd_bytes_of(fsd_at(member, "host"));
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];

	return has_port(member, w, host, port) &&
	       (is_host(name, w) || is_host(reported, w) || is_host(host, w));
}

/* May the resolver be asked? It would take a mistyped "10.3" for 10.0.0.3, and an unknown node ID is no name. */
static bool may_resolve(const struct wanted *w)
{
	struct in_addr number;

	if (w->port[0] || w->host[strspn(w->host, HOST_CHARACTERS)])
		return false;
	if (is_numeric(w->host))
		return inet_pton(AF_INET, w->host, &number) == 1;
	return strlen(w->host) != ID_LENGTH || strspn(w->host, DIGITS "abcdef") != ID_LENGTH;
}

static bool fits_resolved(const json_t *member, const struct wanted *w)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE], address[2 * FSD_ADDRESS_SIZE + 3];

	if (!may_resolve(w) || !has_port(member, w, host, port))
		return false;
	snprintf(address, sizeof(address), strchr(w->host, ':') ? "[%s]:%s" : "%s:%s", w->host,
		 port);
	return fsd_addr_same(address, fsd_text_at(member, "address"));
}

/* ---- finding ------------------------------------------------------------------------------------ */

static void append_choices(const json_t *status, const json_t *choices, char error[FSD_ERRMSG_SIZE])
{
	const char *separator = ": give one of ";

	FSD_EACH(member, choices) {
		fsd_text_append(error, FSD_ERRMSG_SIZE, "%s%.600s", separator,
				FSD_MEMBER_LABEL(status, member));
		separator = ", ";
	}
}

json_t *fsd_members_find(const json_t *status, const char *text, char error[FSD_ERRMSG_SIZE])
{
	static bool (*const forms[])(const json_t *, const struct wanted *) = {fits_exactly,
									       fits_name, fits_host,
									       fits_resolved};
	const json_t *members = fsd_at(status, "members");
	json_auto_t *found = json_array();
	struct wanted w;

	parse(text, &w);
	for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]) && !json_array_size(found); i++)
		FSD_EACH(member, members)
			if (forms[i](member, &w))
				json_array_append(found, member);
	if (json_array_size(found) == 1)
		return json_array_get(found, 0);
	snprintf(error, FSD_ERRMSG_SIZE,
		 json_array_size(found) ? "%.300s fits several members" : "no member %.300s", text);
	append_choices(status, json_array_size(found) ? found : members, error);
	return NULL;
}

json_t *fsd_members_ask(const char *data, const char *text, json_t **status)
{
	char error[FSD_ERRMSG_SIZE];
	const json_t *member;

	*status = fsd_client_call(data, fsd_client_brief_status());
	if (!*status)
		return NULL;
	member = fsd_members_find(*status, text, error);
	if (!member) {
		fsd_complain("%s", error);
		return NULL;
	}
	return json_incref(fsd_at(member, fsd_says_at(member, "node", text) ? "node" : "address"));
}
