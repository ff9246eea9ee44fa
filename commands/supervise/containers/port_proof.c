/* Could the engine publish a container's ports here? See proof.h. */
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "client/units.h"
#include "scope.h"
#include "supervise/base/proof.h"
#include "supervise/base/step.h"

static bool is_foreign(const char *host)
{
	const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_DGRAM};
	struct addrinfo *found;
	AUTO_CLOSE int fd = -1;
	bool is_refused;

	if (getaddrinfo(host, NULL, &hints, &found))
		return false;
	fd = socket(found->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	is_refused =
		fd >= 0 && bind(fd, found->ai_addr, found->ai_addrlen) && errno == EADDRNOTAVAIL;
	freeaddrinfo(found);
	return is_refused;
}

/* Fails if a port is published at an address that is neither this machine's nor floating, as in a file that was copied from the
 * first machine. Without setup, another program may move the address. */
static int need_address(struct fsd_workload *w, const char *host)
{
	json_auto_t *record = is_foreign(host) ? fsd_units_record(w->mountpoint) : NULL;
	AUTO_STRV const char **floating = fsd_strv_split(fsd_text_at(record, "address"), ",/%@[]");

	if (!record || w->is_in_setup || fsd_strv_contains(floating, host))
		return 0;
	return fsd_step_fail(
		w, -EADDRNOTAVAIL,
		"a port is published at %s, which is no address of this machine: publish "
		"it without an address, and remove the container that has it; if another "
		"program moves that address, set the sysctl ip_nonlocal_bind",
		host);
}

/* Only Docker's default is judged: its rules are on, and iptables keeps them in nftables. */
#define LACKS_DOCKER_CHAIN                                                                                   \
	"! grep -qs . /proc/net/ip_tables_names && pid=$(cat /run/docker.pid) && "                           \
	"! grep -Eqs 'iptables|firewall-backend|config-file' /etc/docker/daemon.json /proc/$pid/cmdline && " \
	"iptables -t nat -S OUTPUT && ! iptables -t nat -S DOCKER"

/* Fails if Docker's firewall chain is gone. Debian's nftables.service flushes it, and only Docker's start makes it. */
static int need_firewall_rules(struct fsd_workload *w)
{
	if (strcmp(w->engine, "docker") != 0 ||
	    fsd_step_ask(w, FSD_CALL("/bin/sh", "-c", LACKS_DOCKER_CHAIN), NULL))
		return 0;
	return fsd_step_fail(
		w, -ENOENT,
		"Docker's firewall rules were flushed, so it cannot publish a port: run "
		"'systemctl restart docker'");
}

int fsd_container_prove_ports(struct fsd_workload *w, const json_t *container)
{
	json_t *ports = fsd_at(container, "HostConfig.PortBindings");
	const char *port;
	json_t *bindings;

	json_object_foreach(ports, port, bindings)
	{
		FSD_EACH(binding, bindings)
			if (need_address(w, fsd_text_at(binding, "HostIp")))
				return -EADDRNOTAVAIL;
	}
	return json_object_size(ports) ? need_firewall_rules(w) : 0;
}

int fsd_compose_prove_ports(struct fsd_workload *w, const json_t *ports)
{
	for (size_t i = 0; i < json_array_size(ports); i++) {
		char host[NI_MAXHOST];

		snprintf(host, sizeof(host), "%s", fsd_array_text(ports, i));
		/* Compose 1 prints ADDRESS:PUBLISHED:TARGET, and later versions an object. */
		for (int field = 0; field < 2; field++)
			*(strrchr(host, ':') ? strrchr(host, ':') : host) = '\0';
		if (need_address(w,
				 host[0] ? host : fsd_text_at(json_array_get(ports, i), "host_ip")))
			return -EADDRNOTAVAIL;
	}
	return json_array_size(ports) ? need_firewall_rules(w) : 0;
}
