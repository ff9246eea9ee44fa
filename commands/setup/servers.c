/* See servers.h. */
#include "setup/servers.h"

#include <stdio.h>
#include <string.h>
#include "client/members.h"
#include "client/units.h"
#include "conditions/inquiry.h"
#include "setup/base/say.h"

struct fsd_server *fsd_servers_list(const char *mountpoint, const json_t *status)
{
	json_auto_t *record = fsd_units_record(mountpoint);
	struct fsd_server *servers = NULL;

	FSD_EACH(member, fsd_at(status, "members")) {
		struct fsd_server *server = fsd_setup_memory(sizeof(*server)), **at = &servers;

		if (fsd_flag_at(member, "tiebreaker"))
			continue;
		server->node = fsd_setup_text("%s", fsd_text_at(member, "node"));
		server->address = fsd_setup_text("%s", fsd_text_at(member, "address"));
		server->name = fsd_setup_text("%s", FSD_MEMBER_SHOWN(status, member));
		server->is_here = fsd_is_same_node(member, status);
		server->is_present = fsd_member_is_present(status, member);
		server->ssh.destination =
			fsd_ssh_remembered(fsd_text_at(record, "machines"), server->address);
		while (*at && !server->is_here)
			at = &(*at)->next;
		server->next = *at;
		*at = server;
	}
	return servers;
}

/* A name or an address may lead to another machine by now, which must get neither files nor commands. */
static bool is_the_member(struct fsd_server *server, const char *mountpoint)
{
	struct fsd_ssh *ssh = &server->ssh;
	json_auto_t *status = NULL;

	fsd_ssh_run(ssh, fsd_setup_text("status %s --json", fsd_setup_word(mountpoint)), "");
	status = fsd_ssh_json(ssh);
	if (fsd_says_at(status, "node", server->node))
		return true;
	ssh->errors = fsd_setup_text(
		"%sthe member's node does not answer at %s: start it, or check where ssh leads",
		ssh->errors, ssh->destination);
	return false;
}

bool fsd_server_reach(struct fsd_server *server, const char *mountpoint)
{
	if (server->is_here || (fsd_ssh_open_member(&server->ssh, server->address) &&
				is_the_member(server, mountpoint)))
		return true;
	if (!server->is_present)
		server->ssh.errors =
			fsd_setup_text("it is not connected: start that machine, or its node\n%s",
				       server->ssh.errors);
	fsd_server_show_errors(server);
	return false;
}

void fsd_server_show_errors(const struct fsd_server *server)
{
	FSD_EACH_PART(line, server->ssh.errors, "\n")
		fprintf(stderr, "  %s: %s\n", server->name, line);
}

void fsd_servers_close(struct fsd_server *servers)
{
	for (; servers; servers = servers->next)
		fsd_ssh_close(&servers->ssh);
}
