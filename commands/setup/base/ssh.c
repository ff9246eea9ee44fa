/* See ssh.h. */
#include "setup/base/ssh.h"

#include <fcntl.h>
#include <grp.h>
#include <poll.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include "base/addr.h"
#include "base/child.h"
#include "base/escape.h"
#include "base/parse.h"
#include "client/client.h"
#include "scope.h"
#include "setup/base/interrupt.h"
#include "setup/base/machine.h"
#include "setup/base/plan.h"
#include "setup/base/say.h"

#define LOGIN_MS (FSD_HOUR_MS / 4) /* a person may have to type a password, or touch a key */
#define SETUP_MS FSD_DAY_MS	   /* a node may need hours to catch up */
#define PASSWORD_ATTEMPTS 3
/* sudo-rs reads 8 KiB to get the password, and discards the rest of those. So this many blanks separate it from the input. */
#define PADDING_BYTES 32768
#define LOG_IN "-oControlMaster=yes"
#define GREETING "dqlitefs-login"
/* Cloned machines share the first ID, and containers may share the second. */
#define IDENTITY "cat /etc/machine-id /proc/sys/kernel/random/boot_id | tr -dc 0-9a-f"
#define GREET "sh -c 'echo " GREETING " $(id -u) $(" IDENTITY ") $SSH_CONNECTION'"
#define IS_INSTALLED \
	"sh -c 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin command -v dqlitefs'"

bool fsd_ssh_is_destination(const char *text)
{
	return text[0] && text[0] != '-' && !strpbrk(text, " ,='\"`$;&|<>(){}");
}

const char *fsd_ssh_destination_at(const char *address, const char *like)
{
	char host[FSD_ADDRESS_SIZE] = "", port[FSD_ADDRESS_SIZE];
	const char *at = strrchr(like, '@');

	fsd_addr_split(address, host, port);
	return fsd_setup_text("%.*s%s", at ? (int)(at + 1 - like) : 0, like, host);
}

const char *fsd_ssh_remembered(const char *machines, const char *address)
{
	const char *key = fsd_setup_text("%s=", address);

	FSD_EACH_PART(word, machines, " ")
		if (!strncmp(word, key, strlen(key)))
			return fsd_setup_text("%s", word + strlen(key));
	return fsd_ssh_destination_at(address, "");
}

/* ---- the process -------------------------------------------------------------------------------- */

/* In the child: takes the identity of the user who runs ssh. Returns 0 or -errno. */
static int become_user(uid_t user)
{
	const struct passwd *entry = getpwuid(user);

	if (!entry || setenv("HOME", entry->pw_dir, 1) || setenv("USER", entry->pw_name, 1) ||
	    initgroups(entry->pw_name, entry->pw_gid) || setgid(entry->pw_gid) ||
	    setuid(entry->pw_uid))
		return entry ? -errno : -EINVAL;
	prctl(PR_SET_PDEATHSIG, SIGTERM); /* setuid() has cleared it */
	return 0;
}

/* In the child. A login leaves the ssh to a jump host in the terminal's process group, where it must outlive these signals. */
static int prepare(void *arg)
{
	const struct fsd_ssh *ssh = arg;

	signal(SIGHUP, SIG_IGN);
	signal(SIGINT, SIG_IGN);
	return ssh->user ? become_user(ssh->user) : 0;
}

static const char *socket_of(const struct fsd_ssh *ssh)
{
	return fsd_setup_text("%s/socket", ssh->sockets);
}

/* Returns the lines of `text`, each made safe for a terminal and ended with a newline. */
static const char *safe_lines(const char *text)
{
	AUTO_FREE char *all = NULL;
	size_t len;
	FILE *out = open_memstream(&all, &len);

	if (!out)
		abort();
	for (char *rest = fsd_setup_text("%s", text); rest && *rest;) {
		char *line = strsep(&rest, "\n"), *end = line + strlen(line);
		char *shown;

		while (end > line && end[-1] == '\r')
			*--end = '\0';
		shown = fsd_plan_is_text(line) ? strdup(line) : fsd_escaped(FSD_FOR_PEOPLE, line);
		fprintf(out, "%s\n", shown ? shown : "");
		free(shown);
	}
	if (fclose(out))
		abort();
	return fsd_setup_text("%s", all);
}

/* Runs ssh, and sets `output` and `errors`. Returns whether it has exited with 0. */
static bool call(struct fsd_ssh *ssh, const char *option, const char *command, const char *input,
		 uint64_t timeout_ms)
{
	const bool is_login = !strcmp(option, LOG_IN);
	const bool has_terminal = ssh->is_attended && isatty(STDIN_FILENO);
	const char *const *words =
		FSD_STRV("ssh", has_terminal ? "-qt" : "-T", option, "-S", socket_of(ssh),
			 "-oControlPersist=600", "-oConnectTimeout=15", "-oServerAliveInterval=15",
			 "-oRemoteCommand=none", "-oClearAllForwardings=yes",
			 is_login && ssh->may_ask ? "-oBatchMode=no" : "-oBatchMode=yes", "--",
			 ssh->destination, command);
	FSD_AUTO_CHILD struct fsd_child child = {.argv = words,
						 .prepare = prepare,
						 .arg = ssh,
						 .input = input,
						 .timeout_ms = timeout_ms,
						 .death_signal = SIGTERM,
						 .keeps_input = has_terminal,
						 .has_own_session = !is_login && !has_terminal};
	int rv;

	if (ssh->is_attended) {
		child.output_fd = STDOUT_FILENO;
		child.errors_fd = STDERR_FILENO;
	}
	fsd_interrupt_guard_terminal(is_login && ssh->may_ask);
	rv = fsd_child_start(&child);
	fsd_interrupt_watch(command ? child.pid : 0);
	rv = rv ? rv : fsd_child_wait(&child);
	fsd_interrupt_watch(0);
	fsd_interrupt_guard_terminal(false);
	ssh->code = child.code;
	ssh->output = safe_lines(child.output);
	ssh->errors = safe_lines(child.errors);
	if (child.code < 0)
		ssh->errors = fsd_setup_text("%sssh %s%s\n", ssh->errors, child.failure,
					     rv == -ENOENT ? ": install openssh-client" : "");
	return !rv;
}

/* Opens the shared connection, and stays its idle client. Otherwise it would expire during a long import, after which the
 * terminal or a forwarded agent may be gone. Returns as call(). */
static bool open_connection(struct fsd_ssh *ssh)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	AUTO_CLOSE int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	unlink(socket_of(ssh));
	if (!call(ssh, LOG_IN, GREET, "", LOGIN_MS))
		return false;
	snprintf(address.sun_path, sizeof(address.sun_path), "%s", socket_of(ssh));
	if (fd <= 0 || connect(fd, (struct sockaddr *)&address, sizeof(address)))
		return true;
	if (ssh->hold_fd) /* copies of the struct have its number */
		dup3(fd, ssh->hold_fd, O_CLOEXEC);
	else
		ssh->hold_fd = TAKE_FD(fd);
	return true;
}

static bool run_as_root(struct fsd_ssh *ssh, const char *command, const char *input,
			uint64_t timeout_ms)
{
	const bool is_lost = ssh->hold_fd && poll(&(struct pollfd){.fd = ssh->hold_fd}, 1, 0) > 0;

	if (is_lost && !open_connection(ssh))
		return false;
	if (ssh->password)
		input = fsd_setup_text("%s\n%*s%s", ssh->password, input[0] ? PADDING_BYTES : 0, "",
				       input);
	return call(ssh, "-oControlMaster=no", fsd_setup_text("%s%s", ssh->sudo, command), input,
		    timeout_ms);
}

bool fsd_ssh_run(struct fsd_ssh *ssh, const char *arguments, const char *input)
{
	return run_as_root(ssh, fsd_setup_text("dqlitefs %s", arguments), input, SETUP_MS);
}

bool fsd_ssh_attend(struct fsd_ssh *ssh, const char *arguments)
{
	const char *command =
		fsd_setup_text("exec %sdqlitefs %s", ssh->sudo[0] ? "sudo " : "", arguments);
	bool has_succeeded;

	ssh->is_attended = true;
	has_succeeded = call(ssh, "-oControlMaster=no", command, NULL, FSD_CHILD_NO_TIMEOUT);
	ssh->is_attended = false;
	return has_succeeded;
}

json_t *fsd_ssh_json(const struct fsd_ssh *ssh)
{
	json_t *object = NULL;

	for (const char *at = ssh->output; !object && (at = strchr(at, '{')); at++)
		if (at == ssh->output || at[-1] == '\n')
			object = json_loads(at, JSON_DISABLE_EOF_CHECK, NULL);
	return object;
}

bool fsd_ssh_read(struct fsd_ssh *ssh, const char *path)
{
	return run_as_root(ssh, fsd_setup_text("cat -- %s", fsd_setup_word(path)), "", LOGIN_MS);
}

void fsd_ssh_close(struct fsd_ssh *ssh)
{
	if (!ssh->sockets)
		return;
	call(ssh, "-Oexit", NULL, "", LOGIN_MS);
	if (ssh->hold_fd)
		close(ssh->hold_fd);
	unlink(socket_of(ssh));
	rmdir(ssh->sockets);
	*ssh = (struct fsd_ssh){.destination = ssh->destination};
}

/* ---- the login ---------------------------------------------------------------------------------- */

static bool advise(struct fsd_ssh *ssh, const char *remedy)
{
	ssh->errors = fsd_setup_text("%s%s\n", ssh->errors ? ssh->errors : "", remedy);
	return false;
}

static bool log_in_as(struct fsd_ssh *ssh, uid_t user, bool may_ask)
{
	char id[16], identity[128], host[64] = "";
	const char *greeting;

	fsd_ssh_close(ssh);
	ssh->user = user;
	ssh->may_ask = may_ask;
	ssh->sockets = mkdtemp(fsd_setup_text("/run/dqlitefs-ssh.XXXXXX"));
	if (!ssh->sockets || chown(ssh->sockets, user, (gid_t)-1))
		return advise(ssh, fsd_setup_text("cannot write in /run: %s", strerror(errno)));
	open_connection(ssh);
	greeting = strstr(ssh->output, GREETING);
	if (!greeting ||
	    sscanf(greeting, GREETING " %15s %127s %*s %*s %63s", id, identity, host) < 2)
		return advise(ssh, ssh->output); /* such as a cloud's "Please login as admin" */
	ssh->sudo = strcmp(id, "0") ? "env LC_ALL=C sudo -n " : "";
	ssh->host = host[0] ? fsd_setup_text("%s", host) : NULL;
	ssh->is_this_machine = !strcmp(identity, fsd_machine_ask(FSD_STRV("sh", "-c", IDENTITY)));
	return true;
}

/* Would a password, a passphrase or an accepted host key help? */
static bool needs_answer(const char *errors)
{
	return isatty(STDIN_FILENO) &&
	       (strstr(errors, "Permission denied") || strstr(errors, "Host key verification"));
}

static bool log_in(struct fsd_ssh *ssh)
{
	const char *sudo_uid = getenv("SUDO_UID"), *errors;
	const uid_t caller = sudo_uid ? (uid_t)strtoul(sudo_uid, NULL, 10) : 0;

	if (log_in_as(ssh, caller, false))
		return true;
	errors = ssh->errors;
	if (caller && log_in_as(ssh, 0, false))
		return true;
	if (!needs_answer(errors) && !needs_answer(ssh->errors))
		ssh->errors = errors;
	else if (log_in_as(ssh, needs_answer(errors) ? caller : 0, true))
		return true;
	advise(ssh, fsd_setup_text("cannot log in: check that 'ssh %s true' works here%s",
				   fsd_setup_word(ssh->destination),
				   isatty(STDIN_FILENO) ? "" : " without a question"));
	if (caller && !getenv("SSH_AUTH_SOCK") && strstr(errors, "Permission denied"))
		advise(ssh, "if an agent has your key, use 'sudo --preserve-env=SSH_AUTH_SOCK'");
	return false;
}

/* Runs `command` as the user who has logged in. */
static bool succeeds(const struct fsd_ssh *ssh, const char *command)
{
	struct fsd_ssh trial = *ssh; /* a copy, so that the last errors stay */

	return call(&trial, "-oControlMaster=no", command, "", LOGIN_MS);
}

/* Asks for sudo's password until `command` succeeds. Each sudo words its refusals differently, so any failure counts. */
static bool become_root(struct fsd_ssh *ssh, const char *command)
{
	for (unsigned asked = 0; !run_as_root(ssh, command, "", LOGIN_MS); asked++) {
		const char *typed;

		if (!isatty(STDIN_FILENO) || asked == PASSWORD_ATTEMPTS ||
		    !succeeds(ssh, "sh -c 'command -v sudo'"))
			return false;
		if (asked)
			fputs(ssh->errors, stderr);
		typed = getpass(fsd_setup_text("Password for sudo on %s: ", ssh->destination));
		if (!typed || !typed[0])
			return false;
		ssh->password = fsd_setup_text("%s", typed);
		ssh->sudo = "env LC_ALL=C sudo -k -S -p '' ";
	}
	return true;
}

static bool find_program(struct fsd_ssh *ssh)
{
	if (run_as_root(ssh, "dqlitefs --version", "", LOGIN_MS))
		return true;
	/* sudo may allow no other program than ours. Where ours seems to be missing, its failure says nothing about sudo. */
	if (ssh->sudo[0] &&
	    !become_root(ssh, succeeds(ssh, IS_INSTALLED) ? "dqlitefs --version" : "true"))
		return advise(
			ssh,
			"cannot become root: log in as root, or as a user who may use sudo; setup asks for a password only at a terminal");
	return run_as_root(ssh, "dqlitefs --version", "", LOGIN_MS) ||
	       advise(ssh, "install the dqlitefs package there");
}

/* Checks the output of `dqlitefs --version`, before which a login script may print. */
static bool is_supported(struct fsd_ssh *ssh)
{
	char version[32];

	FSD_EACH_PART(line, ssh->output, "\n")
		if (sscanf(line, "dqlitefs %31[0-9.]", version) == 1 &&
		    strverscmp(version, FSD_PREVIOUS_VERSION) < 0)
			return advise(
				ssh,
				fsd_setup_text(
					"its dqlitefs %s is too old: install the same release there",
					version));
	return true;
}

bool fsd_ssh_open(struct fsd_ssh *ssh)
{
	ssh->is_open =
		log_in(ssh) && (ssh->is_this_machine || (find_program(ssh) && is_supported(ssh)));
	return ssh->is_open;
}

bool fsd_ssh_open_member(struct fsd_ssh *ssh, const char *address)
{
	if (!fsd_plan_is_text(ssh->destination) || !fsd_ssh_is_destination(ssh->destination))
		return advise(ssh, "ssh cannot use its name: give another with 'setup --machine'");
	if (fsd_ssh_open(ssh) || !strstr(ssh->errors, "resolve hostname"))
		return ssh->is_open;
	ssh->destination = fsd_ssh_destination_at(address, ssh->destination);
	return fsd_ssh_is_destination(ssh->destination) && fsd_ssh_open(ssh);
}
