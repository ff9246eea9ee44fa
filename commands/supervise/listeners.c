/* See listeners.h. A socket is a port with its "inode", by which the descriptors of a process refer to it. */
#include "supervise/listeners.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/addr.h"
#include "base/open_files.h"
#include "base/reach.h"
#include "base/text.h"
#include "base/values.h"
#include "conditions/inquiry.h"
#include "scope.h"
#include "supervise/base/proof.h"
#include "supervise/containers/engine.h"
#include "supervise/family.h"
#include "supervise/systemd/unit.h"

#define RANDOM_RANGE "/proc/sys/net/ipv4/ip_local_port_range"
#define PORT_SSDP 1900
#define PORT_MDNS 5353
#define PEERS_MAX 4

/* ---- the kernel's tables ------------------------------------------------------------------------ */

static json_t *port_json(const char *protocol, const char *address, unsigned long number)
{
	/* All programs that answer these multicasts share the port. */
	const bool is_shared =
		!strcmp(protocol, "udp") && (number == PORT_SSDP || number == PORT_MDNS);

	return json_pack("{s:s, s:s, s:o, s:b}", "protocol", protocol, "address", address, "port",
			 fsd_number_json(number), "shared", is_shared);
}

/* Formats an address of /proc/net, which has one or four words of 32 bits in the machine's byte order. Returns `out`. */
static const char *address_of(const char *hex, char out[INET6_ADDRSTRLEN])
{
	const size_t count = strlen(hex) == 32 ? 4 : 1;
	struct in6_addr address = {0};
	char word[9];

	for (size_t i = 0; i < count; i++) {
		snprintf(word, sizeof(word), "%.8s", hex + 8 * i);
		address.s6_addr32[i] = (uint32_t)strtoul(word, NULL, 16);
	}
	if (IN6_IS_ADDR_V4MAPPED(&address))
		return inet_ntop(AF_INET, &address.s6_addr32[3], out, INET6_ADDRSTRLEN);
	return inet_ntop(count == 1 ? AF_INET : AF_INET6, &address, out, INET6_ADDRSTRLEN);
}

/* Appends the listening sockets of a table in /proc/net. A line is "SLOT: ADDRESS:PORT PEER:PORT STATE TX:RX TIMER:WHEN RETRIES
 * UID TIMEOUT INODE ...". TCP's listeners come before its connections, of which a busy machine has many. With a `pid`, it reads
 * the table of that process, with the connections. These have a "peer" and a "peer_port". */
static void read_table(const char *pid, const char *protocol, const char *suffix, json_t *sockets)
{
	enum { ADDRESS = 1, PORT, PEER, PEER_PORT, STATE, INODE = 13 };
	const bool is_tcp = !strcmp(protocol, "tcp");
	char line[512], address[INET6_ADDRSTRLEN];
	FILE *table;

	snprintf(line, sizeof(line), "/proc/%s/net/%s%s", pid ? pid : "self", protocol, suffix);
	table = fopen(line, "re");
	if (!table)
		return;
	for (bool is_heading = true; fgets(line, sizeof(line), table); is_heading = false) {
		AUTO_STRV const char **fields = fsd_strv_split(line, " :");
		const long state = strtol(fsd_strv_get(fields, STATE), NULL, 16);
		json_t *socket;

		if (is_heading || (!is_tcp && state != TCP_CLOSE))
			continue;
		if (is_tcp && state != TCP_LISTEN && !pid)
			break;
		socket = port_json(protocol, address_of(fsd_strv_get(fields, ADDRESS), address),
				   strtoul(fsd_strv_get(fields, PORT), NULL, 16));
		json_object_set_new(socket, "inode", json_string(fsd_strv_get(fields, INODE)));
		if (is_tcp && state != TCP_LISTEN) {
			json_object_set_new(socket, "peer",
					    json_string(address_of(fsd_strv_get(fields, PEER),
								   address)));
			json_object_set_new(socket, "peer_port",
					    json_integer(strtol(fsd_strv_get(fields, PEER_PORT),
								NULL, 16)));
		}
		json_array_append_new(sockets, socket);
	}
	fclose(table);
}

static json_t *read_sockets(void)
{
	json_t *sockets = json_array();

	read_table(NULL, "tcp", "", sockets);
	read_table(NULL, "tcp", "6", sockets);
	read_table(NULL, "udp", "", sockets);
	read_table(NULL, "udp", "6", sockets);
	return sockets;
}

static bool includes(const char *address, const char *other)
{
	return !strcmp(address, other) || !strcmp(address, "::") ||
	       (!strcmp(address, "0.0.0.0") && !strchr(other, ':'));
}

static bool collide(const json_t *a, const json_t *b)
{
	return fsd_number_at(a, "port") == fsd_number_at(b, "port") &&
	       fsd_says_at(a, "protocol", fsd_text_at(b, "protocol")) &&
	       (includes(fsd_text_at(a, "address"), fsd_text_at(b, "address")) ||
		includes(fsd_text_at(b, "address"), fsd_text_at(a, "address")));
}

/* ---- the sockets of processes ------------------------------------------------------------------- */

struct owners {
	unsigned device;  /* of all sockets */
	const char *name; /* of the process that is being visited */
	json_t *by_inode; /* the name of a process that has the socket */
};

static struct owners owners_new(void)
{
	AUTO_CLOSE const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	struct statx about = {0};

	statx(fd, "", AT_EMPTY_PATH, STATX_INO, &about);
	return (struct owners){.device = about.stx_dev_minor, .by_inode = json_object()};
}

static void note_socket(const struct fsd_open_file *file, void *arg)
{
	struct owners *owners = arg;
	char inode[24];

	if (file->device != owners->device)
		return;
	snprintf(inode, sizeof(inode), "%" PRIu64, file->inode);
	json_object_set_new(owners->by_inode, inode, fsd_bytes_json(owners->name));
}

static int note_sockets(const struct fsd_process *process, void *arg)
{
	((struct owners *)arg)->name = process->name;
	return fsd_process_descriptors(process, note_socket, arg);
}

static json_t *owner_of(const struct owners *owners, const json_t *socket)
{
	return json_object_get(owners->by_inode, fsd_text_at(socket, "inode"));
}

/* ---- the application's ports -------------------------------------------------------------------- */

static bool may_be_random(uint64_t port, const json_t *numbers)
{
	AUTO_FREE char *range = NULL;
	char word[24], *high;

	snprintf(word, sizeof(word), "%" PRIu64, port);
	return !json_object_get(numbers, word) && !fsd_text_read_file(RANDOM_RANGE, 64, &range) &&
	       port >= strtoul(range, &high, 10) && port <= strtoul(high, NULL, 10);
}

/* Appends `port`, which is consumed, unless it is 0 or listed already. */
static void add_port(json_t *ports, json_t *port)
{
	json_auto_t *added = port;

	FSD_EACH(known, ports)
		if (fsd_number_at(known, "port") == fsd_number_at(port, "port") &&
		    fsd_says_at(known, "protocol", fsd_text_at(port, "protocol")) &&
		    fsd_says_at(known, "address", fsd_text_at(port, "address")))
			return;
	if (fsd_number_at(port, "port"))
		json_array_append(ports, added);
}

static void add_of_processes(const char *const *pids, const json_t *numbers, json_t *ports)
{
	struct owners own = owners_new();
	json_auto_t *sockets = pids ? read_sockets() : NULL;

	FSD_EACH_STRING(pid, pids)
		fsd_process_visit((pid_t)strtol(pid, NULL, 10), note_sockets, &own);
	FSD_EACH(socket, sockets) {
		if (!owner_of(&own, socket) ||
		    may_be_random(fsd_number_at(socket, "port"), numbers))
			continue;
		FSD_EACH(other, sockets)
			if (!owner_of(&own, other) && collide(socket, other))
				json_object_set_new(socket, "shared", json_true());
		add_port(ports, json_incref(socket));
	}
	json_decref(own.by_inode);
}

void fsd_listeners_of_process(pid_t pid, const json_t *numbers, json_t *ports)
{
	AUTO_STRV const char **pids = NULL;

	fsd_family_add(pid, &pids);
	add_of_processes(pids, numbers, ports);
}

/* Adds the ports of a socket unit. A line of its "Listen" is "[::]:80 (Stream)", or begins with a path. */
static void add_of_socket_unit(const json_t *unit, json_t *ports)
{
	FSD_EACH_PART(line, fsd_text_at(unit, "Listen"), "\n") {
		const char *colon = strrchr(line, ':');
		AUTO_STRV const char **parts = fsd_strv_split(line, line[0] == '[' ? "[]" : ":");
		const char *address = fsd_strv_get(parts, 0);
		struct in6_addr unused;

		if (colon && inet_pton(line[0] == '[' ? AF_INET6 : AF_INET, address, &unused) == 1)
			add_port(ports, port_json(strstr(line, "(Datagram)") ? "udp" : "tcp",
						  address, strtoul(colon + 1, NULL, 10)));
	}
}

static int add_of_unit(struct fsd_workload *w, json_t *numbers, json_t *ports, const char ***pids)
{
	json_auto_t *units = NULL;
	const int rv =
		fsd_unit_show(w, "Id,ControlGroup,Listen,ExecStart,Environment", w->units, &units);

	FSD_EACH(unit, units) {
		AUTO_STRV const char **command =
			fsd_strv_split(fsd_text_at(unit, "ExecStart"), ";");

		fsd_proof_note_numbers(fsd_strv_get(command, 1), numbers);
		fsd_proof_note_numbers(fsd_text_at(unit, "Environment"), numbers);
		add_of_socket_unit(unit, ports);
		fsd_unit_add_pids(unit, pids);
	}
	return rv;
}

/* Adds the container's published ports, except random ones. Docker leaves those empty here, and Podman has filled them in. */
static void add_published(const struct fsd_workload *w, const json_t *container, json_t *ports)
{
	const char *target;
	json_t *bindings;

	json_object_foreach(fsd_at(container, "HostConfig.PortBindings"), target, bindings)
	{
		FSD_EACH(binding, bindings) {
			const char *address = fsd_text_at(binding, "HostIp");
			char *end;
			const unsigned long number =
				strtoul(fsd_text_at(binding, "HostPort"), &end, 10);
			json_t *port;

			if (*end ||
			    (strcmp(w->engine, "docker") != 0 && may_be_random(number, NULL)))
				continue;
			port = port_json(strstr(target, "/udp") ? "udp" : "tcp",
					 address[0] ? address : "0.0.0.0", number);
			json_object_set_new(port, "published", json_true());
			add_port(ports, port);
		}
	}
}

int fsd_listeners_of_workload(struct fsd_workload *w, json_t *numbers, json_t *ports)
{
	AUTO_STRV const char **pids = NULL;

	FSD_EACH_MEMBER(member, w) {
		const int rv =
			w->kind->is_container ? 0 : add_of_unit(member, numbers, ports, &pids);

		if (rv)
			return rv;
	}
	FSD_EACH(container, fsd_engine_containers(w)) {
		if (fsd_engine_is_down(container))
			continue;
		if (fsd_says_at(container, "HostConfig.NetworkMode", "host"))
			fsd_family_add((pid_t)fsd_number_at(container, "State.Pid"), &pids);
		else
			add_published(w, container, ports);
	}
	add_of_processes(pids, numbers, ports);
	return 0;
}

/* ---- its connections ---------------------------------------------------------------------------- */

/* The numeric addresses of the other members, as the keys of a new object. */
static json_t *addresses_of_others(const json_t *status)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];
	json_t *addresses = json_object();
	struct addrinfo *found;

	FSD_EACH(member, fsd_at(status, "members")) {
		if (fsd_is_same_node(member, status) ||
		    fsd_addr_split(fsd_text_at(member, "address"), host, port) ||
		    getaddrinfo(host, NULL, NULL, &found))
			continue;
		for (const struct addrinfo *ai = found; ai; ai = ai->ai_next)
			if (!getnameinfo(ai->ai_addr, ai->ai_addrlen, host, sizeof(host), NULL, 0,
					 NI_NUMERICHOST) &&
			    !fsd_reach_is_loopback(host))
				json_object_set(addresses, host, json_true());
		freeaddrinfo(found);
	}
	return addresses;
}

/* Has the peer opened this connection? Then its port is that of a listener. */
static bool is_accepted(const json_t *connection, const json_t *sockets)
{
	FSD_EACH(socket, sockets)
		if (!fsd_at(socket, "peer") && collide(socket, connection))
			return true;
	return false;
}

json_t *fsd_listeners_used_on_members(struct fsd_workload *w, pid_t command, const json_t *status)
{
	AUTO_STRV const char **pids = fsd_family_of(w, command);
	AUTO_STRV const char **peers = NULL;
	json_auto_t *others = addresses_of_others(status), *networks = json_object(),
		    *sockets = json_array();
	struct owners own = owners_new();
	char text[INET6_ADDRSTRLEN + 32];

	FSD_EACH_STRING(pid, pids) {
		char network[64] = "";

		fsd_process_visit((pid_t)strtol(pid, NULL, 10), note_sockets, &own);
		snprintf(text, sizeof(text), "/proc/%s/ns/net", pid);
		if (readlink(text, network, sizeof(network) - 1) < 0 ||
		    json_object_get(networks, network))
			continue;
		json_object_set(networks, network, json_true());
		read_table(pid, "tcp", "", sockets);
		read_table(pid, "tcp", "6", sockets);
	}
	FSD_EACH(socket, sockets) {
		const char *peer = fsd_text_at(socket, "peer");

		if (!owner_of(&own, socket) || !json_object_get(others, peer) ||
		    is_accepted(socket, sockets) || fsd_strv_length(peers) == PEERS_MAX)
			continue;
		snprintf(text, sizeof(text), strchr(peer, ':') ? "[%s]:%u" : "%s:%u", peer,
			 (unsigned)fsd_number_at(socket, "peer_port"));
		fsd_strv_add_once(&peers, text);
	}
	json_decref(own.by_inode);
	return fsd_strv_json(peers);
}

/* ---- what is in its way ------------------------------------------------------------------------- */

static bool lists(const json_t *taken, const json_t *port)
{
	FSD_EACH(entry, taken)
		if (fsd_number_at(entry, "port") == fsd_number_at(port, "port") &&
		    fsd_says_at(entry, "protocol", fsd_text_at(port, "protocol")))
			return true;
	return false;
}

json_t *fsd_listeners_taken(const json_t *ports, size_t max)
{
	json_auto_t *sockets = json_array_size(ports) ? read_sockets() : NULL;
	struct owners all = owners_new();
	json_t *taken = json_array();

	FSD_EACH(port, ports) {
		FSD_EACH(socket, sockets) {
			if (fsd_flag_at(port, "shared") || !collide(port, socket) ||
			    lists(taken, port) || json_array_size(taken) == max)
				continue;
			if (!json_array_size(taken))
				fsd_process_visit_all(note_sockets, &all);
			json_array_append_new(taken,
					      json_pack("{s:O, s:O, s:s}", "protocol",
							fsd_at(socket, "protocol"), "port",
							fsd_at(socket, "port"), "holder",
							fsd_text_at(all.by_inode,
								    fsd_text_at(socket, "inode"))));
		}
	}
	json_decref(all.by_inode);
	return taken;
}
