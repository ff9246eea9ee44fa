/* Chooses the addresses of a new node, and checks that they work. Texts last as long as the process. */
#ifndef COMMANDS_SETUP_SURVEY_NETWORK_H
#define COMMANDS_SETUP_SURVEY_NETWORK_H

/* The node's HOST:PORT. `given` is HOST, HOST:PORT, :PORT or NULL. Without a host, it is the one that routes to `members`
 * (HOST:PORT,...), or with NULL the machine's only one; of several, a terminal is asked for one. Without a port, it is the
 * members' port or 7000, or the next free one. Returns NULL after an error message. */
const char *fsd_network_listen(const char *given, const char *members);

/* Makes fsd_network_listen() choose the address that leads to the IP address `peer`. The first peer with a route counts. */
void fsd_network_face(const char *peer);

/* The address for --http that nobody has chosen: on the host of `listen` if that is private, otherwise on loopback. `like` is
 * the inviting machine's, or NULL. It gives the port, and also the host if that stands for all interfaces. */
const char *fsd_network_http(const char *listen, const char *like);

/* The address for --http after --listen has changed from `before` to `listen`. One that fsd_network_http() may have put on the
 * previous host moves along: to a private host always, and to loopback if the machine has lost its address. Any other stays.
 * `is_there`: the node has moved already, so a port in use is its own. */
const char *fsd_network_http_moved(const char *http, const char *before, const char *listen,
				   bool is_there);

/* Can the node listen at `address`, the value of --`option`? False after an error message. */
bool fsd_network_is_free(const char *option, const char *address, bool is_dialled);
/* As fsd_network_is_free(), for --http. The node may still listen at `before`, unless that is NULL, and will give that up. */
bool fsd_network_http_is_free(const char *http, const char *before);

/* `members` without `own`; "" if none is left. */
const char *fsd_network_others(const char *members, const char *own);

/* Does any of `members` accept a connection? False after an error message. */
bool fsd_network_reaches(const char *members);

/* Is another machine's HOST:PORT private, and does a connection to it get no answer from here, not even a refusal? */
bool fsd_network_is_hidden(const char *address);

/* The IP address of the ssh `destination`, with the port of `address`, at which that machine would listen. NULL if it has the same
 * host, or if only ssh knows the name. */
const char *fsd_network_public(const char *address, const char *destination);

#endif
