/* The command line: `dqlitefs COMMAND ...`. */
#include <stdio.h>
#include <string.h>
#include "cli/cli.h"
#include "cli/mount_helper.h"

#ifndef DQLITEFS_VERSION
#define DQLITEFS_VERSION "0.1.0"
#endif

static const char intro[] =
	"dqlitefs: SQLite databases in a directory that several machines share, every commit\n"
	"agreed by a majority of them before it returns.\n"
	"\n";

static const struct {
	const char *name;
	int (*run)(int argc, char **argv);
	const char *help;
} commands[] = {
	{"mount", fsd_cmd_mount,
	 "  dqlitefs mount MOUNTPOINT [OPTIONS]\n"
	 "      --config FILE            more options, a line NAME = VALUE for each, # before a comment;\n"
	 "                               those of the command line count. -/FILE: if it is there\n"
	 "      --data DIR               where this node keeps its files\n"
	 "                               (default /var/lib/dqlitefs/<mount point, / as ->)\n"
	 "      --listen HOST:PORT       the address at which other nodes reach this one\n"
	 "                               (default 127.0.0.1 with a port that is then kept);\n"
	 "                               another one than before is made known to the others\n"
	 "      --advertise HOST:PORT    where other nodes reach what listens there, if that is another\n"
	 "                               address: behind NAT, or in a container (--listen 0.0.0.0:PORT)\n"
	 "      --join HOST:PORT[,...]   join the cluster that these members belong to; any of them,\n"
	 "                               and this node itself, may be named. Given the same list\n"
	 "                               of all, nodes with empty data directories begin a\n"
	 "                               cluster together (without it one does so alone)\n"
	 "      --tls DIR                speak with the other nodes by TLS, with the certificates in\n"
	 "                               DIR: see 'dqlitefs help tls'\n"
	 "      --tls-also-plain         and without it, too, while the cluster goes over to it\n"
	 "      --insecure               plain TCP between machines is wanted, and whoever reaches\n"
	 "                               the port may join (see docs/security.md)\n"
	 "      --token TOKEN|FILE       what 'dqlitefs member token' printed, to join without TLS\n"
	 "      --http HOST:PORT         answer there, read-only: a page for browsers, /metrics for\n"
	 "                               Prometheus, /readyz and /leader (200 or 503) for load balancers\n"
	 "      --match GLOB             more names of databases that are there before SQLite\n"
	 "                               writes; may be repeated\n"
	 "      --local GLOB             more names of files that stay on this node; may be repeated\n"
	 "                               (always: *.lock *.lck *.pid .~* etilqs_*, sockets, pipes)\n"
	 "      --files=replicate|local|refuse\n"
	 "                               all other files that are no databases: they are on all\n"
	 "                               nodes (the default), on this one alone, or nowhere\n"},
	{"mount", fsd_cmd_mount, /* and more of it: a string has 4095 bytes at most */
	 "      --xattrs                 have extended attributes (user.*)\n"
	 "      --fuse-uring=auto|on|off requests of the kernel over io_uring, which is faster: where\n"
	 "                               it has that (auto, the default), or else an error (on)\n"
	 "      --passthrough=auto|on|off\n"
	 "                               FUSE passthrough for -shm files; without it they are ordinary\n"
	 "                               cached files (default auto: use it where the kernel has it)\n"
	 "      --io-uring=auto|on|off   io_uring for the Raft log and the network; without it they use\n"
	 "                               epoll and a thread (default auto: use it where it is allowed)\n"
	 "      --follow-writer=on|off   the lead goes to the node where a program wants to write\n"
	 "                               (default on, but after an upgrade as before): see\n"
	 "                               docs/applications.md\n"
	 "      --role=voter|standby     a standby has all data, but does not count for the majority\n"
	 "                               unless it replaces a voter that is gone (default voter)\n"
	 "      --voters=3|5|7           so many nodes vote, and others stand by to replace one that is\n"
	 "                               gone. For a cluster that this node begins; later 'member voters'\n"
	 "                               changes it (default: all vote)\n"
	 "      --zone NAME              the rack, room or host that this node may fail with: the voters\n"
	 "                               of a cluster with --voters are spread over these\n"
	 "      --replace-after SECONDS  how long a voter is gone before a standby replaces it; the\n"
	 "                               leader's counts (default 600; 0: never)\n"
	 "      --commit-timeout SECONDS how long a commit waits for a majority (default 10)\n"
	 "      --election-timeout MS    a leader silent for so long is replaced (default 500)\n"
	 "      --max-file SIZE          of a file that is no database (default 4G)\n"
	 "      --max-transaction SIZE   a larger one fails: database or disk is full (default 4G)\n"
	 "      --protect, --no-protect  whether the empty mount point is made immutable, so that no\n"
	 "                               program can make files in it while nothing is mounted\n"
	 "                               (default: yes, unless the mount point lies in /tmp or\n"
	 "                               /var/tmp, or --listen names a loopback address)\n"
	 "      -o OPTS                  further mount options, for example ro,noexec\n"
	 "      --foreground             stay, and log to stderr\n"
	 "      --log FILE               (default DIR/.dqlitefs/log)\n"
	 "      --log-size SIZE          keep the Raft log about this small (default 64M)\n"
	 "      --scrub-rate SIZE        read so much of the databases per second to find\n"
	 "                               damage (default 8M; 0: never)\n"
	 "      --reader-limit SECONDS   who keeps what other nodes wrote out of a database for so\n"
	 "                               long loses it: I/O errors until it opens it again\n"
	 "                               (default 300; 0: never, while another node leads)\n"},
	{"status", fsd_cmd_status,
	 "  dqlitefs status MOUNTPOINT [--json|--check|--watch]  the node, its cluster, its databases\n"
	 "      --watch                  again every second\n"
	 "      --check                  one line, and an exit code: 0 it leads, or follows and is up to\n"
	 "                               date; 1 the daemon does not answer; 3 no leader; 4 it catches\n"
	 "                               up, or its disk is full; 5 removed from the cluster; 6 a database is damaged; 7 one\n"
	 "                               is held up by a reader; 8 a certificate is due for renewal; 9 a database\n"
	 "                               cannot be opened; 10 a request has been stuck for 10 s\n"},
	{"doctor", fsd_cmd_doctor,
	 "  dqlitefs doctor [--data DIR] [--json]                what this machine offers a node, which paths a mount\n"
	 "                               would take, their cost, and the remedy. Changes nothing.\n"
	 "                               Exit code 1 if a node cannot run here, or not as this user\n"
	 "      --data DIR               the data directory to test; it need not exist yet\n"
	 "                               (default /var/lib/dqlitefs)\n"},
	{"events", fsd_cmd_events,
	 "  dqlitefs events MOUNTPOINT [--recent] [--json]       what happens, a line each, until you end it: the\n"
	 "                               lead, members, databases, damage, a full disk\n"
	 "      --recent                 first what has happened lately, as far as the daemon knows\n"
	 "      --json                   an object a line\n"},
	{"wait", fsd_cmd_wait,
	 "  dqlitefs wait MOUNTPOINT [OPTIONS]                   until databases can be opened there\n"
	 "      --leader                 and written\n"
	 "      --version DATABASE=N     and the database is at that version, or a later one: what was\n"
	 "                               written on the leader can be read here then\n"
	 "      --timeout SECONDS        exit code 1 if not until then (default 30)\n"},
	{"run", fsd_cmd_run,
	 "  dqlitefs run MOUNTPOINT [OPTIONS] -- COMMAND...      as long as databases can be opened there\n"
	 "      --on-leader              as long as the node leads\n"
	 "      --on-change              at each change, with 'leader', 'follower' or 'down' behind it\n"
	 "      --settle SECONDS         a change has to last so long to count (default 1)\n"
	 "      --grace SECONDS          from SIGTERM to SIGKILL (default 10)\n"
	 "                               Ends as COMMAND does, if that ends by itself\n"},
	{"transfer", fsd_cmd_transfer,
	 "  dqlitefs transfer MOUNTPOINT [OPTIONS]               on the leader: hand leadership over\n"
	 "      --to NODE|HOST:PORT      to this node; default: to who is the most up to date\n"
	 "      --keep SECONDS           it stays there for so long, wherever a program wants to write\n"
	 "                               (default 3)\n"},
	{"drain", fsd_cmd_drain,
	 "  dqlitefs drain MOUNTPOINT [--undo] [--force]         before maintenance: hand leadership over,\n"
	 "                               and do not ask for it, until --undo or the next mount. Refused\n"
	 "                               where the others could not go on without this node, but for\n"
	 "                               --force, and where there is no other that could lead\n"},
	{"member", fsd_cmd_member,
	 "  dqlitefs member list MOUNTPOINT [--json]             who belongs to the cluster\n"
	 "  dqlitefs member remove MOUNTPOINT NODE|HOST:PORT     take a node out, dead or alive; on\n"
	 "                               any other one\n"
	 "  dqlitefs member promote|demote MOUNTPOINT            make this node a voter or a standby, as\n"
	 "                               'mount --role' does, while it runs\n"
	 "  dqlitefs member voters MOUNTPOINT 3|5|7|all          how many nodes vote; the others stand by\n"
	 "  dqlitefs member token MOUNTPOINT [--minutes N]       a token that lets one node of another\n"
	 "                               machine join without TLS, for so long (default 60)\n"},
	{"verify", fsd_cmd_verify,
	 "  dqlitefs verify MOUNTPOINT [--json]                  read every page on every node, and compare\n"
	 "                               it with what was committed; exit code 6 when one was damaged\n"
	 "                               (it is repaired from another node), 1 when a node could not\n"
	 "                               be asked\n"},
	{"tls", fsd_cmd_tls,
	 "  dqlitefs tls init DIR        make an authority for the cluster's certificates: ca.crt, ca.key\n"
	 "  dqlitefs tls issue DIR NODE  make DIR/NODE with ca.crt, node.crt and node.key, to be copied\n"
	 "                               to that node, for its --tls\n"
	 "  dqlitefs tls show DIR        until when the certificates there are good\n"
	 "                               Those of other tools need serverAuth and clientAuth, and may be\n"
	 "                               called tls.crt and tls.key. A node reads renewed ones by itself.\n"
	 "                               A running cluster goes over to TLS in two rounds, each on one\n"
	 "                               node after the other: umount, mount as before, 'dqlitefs wait'.\n"
	 "                               The first round mounts with --tls DIR --tls-also-plain besides,\n"
	 "                               the second, when all have that, with --tls DIR alone\n"},
	{"umount", fsd_cmd_umount,
	 "  dqlitefs umount MOUNTPOINT [--force] [--unprotect]   unmount, and wait for the end\n"
	 "      --force                  though the others could not go on without this node: needed\n"
	 "                               at a terminal, elsewhere it is only said\n"
	 "      --unprotect              also undo what mount did to protect the empty mount point;\n"
	 "                               nothing need be mounted then\n"},
	{"backup", fsd_cmd_backup,
	 "  dqlitefs backup MOUNTPOINT FILE [DATABASE...] [--rate SIZE]\n"
	 "                               all databases as of one moment, while they are in use, then\n"
	 "                               the other files; or these databases alone, by the names that\n"
	 "                               status has for them. On any node. FILE is a tar file,\n"
	 "                               compressed as it is called (.tar, .tar.gz, .tar.xz, .tar.lz4,\n"
	 "                               else by zstd), a pipe, a device, or - for standard output\n"
	 "      --rate SIZE              read no more than that per second\n"},
	{"restore", fsd_cmd_restore,
	 "  dqlitefs restore FILE MOUNTPOINT [--force]           what backup wrote; - is standard input.\n"
	 "                               On the node that leads. Into any other directory tar unpacks it\n"
	 "      --force                  replace what is there already, one file after the other\n"
	 "  dqlitefs restore ARCHIVE DIR|MOUNTPOINT [--to TIME|INDEX]   what 'archive' wrote, into an\n"
	 "                               empty directory, or into a mount as a backup\n"
	 "      --to TIME|INDEX          as of that time (\"2026-12-23 21:04:05\", local time, or UTC with a\n"
	 "                               Z behind it), or entry of the log; default: all there is.\n"
	 "                               A moment that the archive does not cover is refused\n"},
	{"archive", fsd_cmd_archive,
	 "  dqlitefs archive MOUNTPOINT DIR [OPTIONS]            keep whatever is committed, as long as it\n"
	 "                               runs, and all files now and then, so that 'restore' can go back\n"
	 "                               to any moment. Beside any node; started again it goes on\n"
	 "      --interval SECONDS       what has come becomes a file in DIR at the latest (default 10)\n"
	 "      --base-every HOURS       all files do (default 24)\n"
	 "      --keep DAYS              remove from DIR what is not needed to go back so far (default: all\n"
	 "                               stays)\n"
	 "      --command COMMAND        takes each file of DIR elsewhere, for example\n"
	 "                               'aws s3 cp \"$1\" s3://bucket/app/'. Tried again until its exit\n"
	 "                               code is 0; then the file is emptied\n"},
	{"import", fsd_cmd_import,
	 "  dqlitefs import DIR MOUNTPOINT       take what is in DIR into the mount: files, and\n"
	 "                               databases with what a -wal or -journal beside them holds,\n"
	 "                               which are checked; DIR is not changed. What is there and\n"
	 "                               equal is passed over: after an interruption, say it again.\n"
	 "                               On the node that leads (status says which, transfer moves it).\n"
	 "                               DIR may be the mount point: then what the mount hides\n"},
	{"export", fsd_cmd_export,
	 "  dqlitefs export MOUNTPOINT DIR       a plain copy of each database, while they are in use;\n"
	 "                               former copies in DIR are replaced one by one, each at once\n"},
	{"log", fsd_cmd_log,
	 "  dqlitefs log --data DIR [--json]                     what the log of a stopped node holds\n"
	 "      --json                   one JSON object per line; \"kind\" says of what: node,\n"
	 "                               snapshot, segment, entry (its \"type\": create, unlink,\n"
	 "                               setattr, pages, commit, discard, group, mkdir, rmdir,\n"
	 "                               rename, xattr, members, barrier, truncation, unknown),\n"
	 "                               database, directory, summary, damage; damage exits with 1\n"},
	{"recover", fsd_cmd_recover,
	 "  dqlitefs recover --data DIR [--listen HOST:PORT] [--yes]\n"
	 "                               when most nodes are lost for good: make this stopped\n"
	 "                               node a cluster of one, with all that its log holds. Without\n"
	 "                               --yes only says what would be done, and exits 0 if it can\n"
	 "                               be. On one node only: the others are to be emptied, and to\n"
	 "                               join again\n"
	 "      --listen HOST:PORT       the node's address from then on, if it has another one now\n"},
};

#define COMMANDS (sizeof(commands) / sizeof(commands[0]))

/* Prints the help of one command, or with NULL of all. False: there is no such. */
static bool help(const char *command, FILE *to)
{
	bool any = false;

	if (!command)
		fputs(intro, to);
	for (size_t i = 0; i < COMMANDS; i++) {
		if (command && strcmp(command, commands[i].name))
			continue;
		fputs(commands[i].help, to);
		any = true;
	}
	if (!command)
		fputs("  dqlitefs help [COMMAND] | COMMAND --help | --version\n", to);
	return any;
}

/* Is there "--help" among the options? It is no value of one: those would need a better name. */
static bool asks_for_help(int argc, char **argv)
{
	for (int i = 0; i < argc && strcmp(argv[i], "--"); i++)
		if (!strcmp(argv[i], "--help") || !strcmp(argv[i], "-h"))
			return true;
	return false;
}

int main(int argc, char **argv)
{
	const char *command = argv[1];

	if (argc && fsd_is_mount_helper(argv[0]))
		return fsd_mount_helper(argc, argv);
	if (argc < 2) {
		help(NULL, stderr);
		return FSD_EXIT_USAGE;
	}
	if (!strcmp(command, "help") || !strcmp(command, "--help") || !strcmp(command, "-h")) {
		if (help(argv[2], stdout))
			return 0;
		command = argv[2];
	}
	if (!strcmp(command, "--version") || !strcmp(command, "-V")) {
		puts("dqlitefs " DQLITEFS_VERSION);
		return 0;
	}
	for (size_t i = 0; i < COMMANDS; i++) {
		if (strcmp(command, commands[i].name))
			continue;
		if (!asks_for_help(argc - 2, argv + 2))
			return commands[i].run(argc - 1, argv + 1);
		help(command, stdout);
		return 0;
	}
	fsd_complain("unknown command '%s': see 'dqlitefs help'", command);
	return FSD_EXIT_USAGE;
}
