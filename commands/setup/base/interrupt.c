/* See interrupt.h. */
#include "setup/base/interrupt.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

static volatile sig_atomic_t caught, watched, tied, has_modes;
static struct termios modes;
static bool is_ignoring;

static void on_signal(int number)
{
	const int error = errno;

	caught = number;
	if (watched > 0)
		kill(watched, SIGTERM);
	errno = error;
}

static void handle_with(void (*handler)(int))
{
	signal(SIGINT, handler);
	signal(SIGTERM, handler);
}

void fsd_interrupt_catch(void)
{
	handle_with(on_signal);
}

bool fsd_interrupt_is_pending(void)
{
	return caught && !is_ignoring;
}

void fsd_interrupt_ignore(void)
{
	is_ignoring = true;
	handle_with(SIG_IGN);
}

void fsd_interrupt_watch(pid_t child)
{
	watched = child;
	if (child > 0 && fsd_interrupt_is_pending())
		kill(child, SIGTERM);
}

static void end_at_once(int number)
{
	if (tied > 0)
		kill(-tied, SIGKILL);
	if (has_modes && watched > 0 && !kill(watched, SIGKILL))
		waitpid(watched, NULL, 0);
	if (has_modes && tcgetpgrp(STDIN_FILENO) == getpgrp())
		tcsetattr(STDIN_FILENO, TCSANOW, &modes);
	signal(number, SIG_DFL);
	raise(number);
}

static void replace_default_action(void)
{
	struct sigaction current;

	if (!sigaction(SIGINT, NULL, &current) && current.sa_handler == SIG_DFL)
		handle_with(end_at_once);
}

void fsd_interrupt_tie(pid_t group)
{
	tied = group;
	replace_default_action();
}

void fsd_interrupt_guard_terminal(bool is_on)
{
	has_modes = is_on && !tcgetattr(STDIN_FILENO, &modes);
	if (has_modes)
		replace_default_action();
}

void fsd_interrupt_in_child(void)
{
	if (is_ignoring)
		return;
	handle_with(SIG_DFL);
	fsd_interrupt_deliver();
}

void fsd_interrupt_deliver(void)
{
	if (!caught)
		return;
	fflush(stdout);
	signal(caught, SIG_DFL);
	raise(caught);
}
