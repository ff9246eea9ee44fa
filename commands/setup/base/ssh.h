/* Runs dqlitefs as root on another machine, through the operator's `ssh`.
 *
 * Under sudo, ssh first runs as the user who has called sudo, with that user's keys and aliases, and then as root. A login other
 * than root uses sudo on the other machine. Only a terminal is asked for passwords, and only once, because all commands share one
 * connection. Secrets travel on standard input. Texts last as long as the process.
 *
 * Only a login and fsd_ssh_attend() use the terminal. Other commands run in sessions of their own, because a client of a shared
 * connection ends at SIGHUP and SIGINT even if it was started to ignore them. So they end early only by an interrupt that setup
 * accepts (interrupt.h).
 */
#ifndef COMMANDS_SETUP_BASE_SSH_H
#define COMMANDS_SETUP_BASE_SSH_H

#include <jansson.h>
#include <sys/types.h>

struct fsd_ssh {
	const char *destination; /* [USER@]HOST; the caller sets it */
	const char *host;	 /* the IP address at which that machine was reached, or NULL */
	bool is_open, is_this_machine;
	const char *output, *errors; /* of the last command */
	int code; /* its exit code; 255 if the connection has failed, -1 if ssh has not exited */
	/* Private. */
	int hold_fd; /* keeps the shared connection open, or 0 */
	uid_t user;
	bool may_ask, is_attended;
	const char *sockets, *sudo, *password;
};

/* Can ssh take `text` only for a destination, and can it stand in a list? */
bool fsd_ssh_is_destination(const char *text);

/* A destination for the node at `address`: its host, with the user of the destination `like` if that has one. */
const char *fsd_ssh_destination_at(const char *address, const char *like);

/* The destination of the node at `address` in the record's key `machines`, which may be NULL; or else its host. */
const char *fsd_ssh_remembered(const char *machines, const char *address);

/* Logs in, and checks that a dqlitefs that is new enough runs there as root. On failure, `errors` has the cause and the remedy. */
bool fsd_ssh_open(struct fsd_ssh *ssh);

/* As fsd_ssh_open(), for a remembered destination. That may be an alias that only another machine knows, so the host of the
 * node's `address` is tried next. */
bool fsd_ssh_open_member(struct fsd_ssh *ssh, const char *address);

/* Runs dqlitefs with `arguments`, which a shell reads. The command may get blanks before its `input`. Returns whether it has
 * exited with 0. */
bool fsd_ssh_run(struct fsd_ssh *ssh, const char *arguments, const char *input);

/* As fsd_ssh_run(), but as if the operator had typed it: the command prints to stdout and stderr.
 * It gets the terminal on standard input, where sudo asks for its password again; otherwise it gets no input. */
bool fsd_ssh_attend(struct fsd_ssh *ssh, const char *arguments);

/* The JSON object in the last command's output, after any lines of a login script. A new reference, or NULL. */
json_t *fsd_ssh_json(const struct fsd_ssh *ssh);

/* Reads a text file as root, into `output`. On failure, `errors` has the cause. */
bool fsd_ssh_read(struct fsd_ssh *ssh, const char *path);

/* Ends the connection, if there is one. */
void fsd_ssh_close(struct fsd_ssh *ssh);

#endif
