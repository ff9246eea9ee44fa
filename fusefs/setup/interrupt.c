/* See interrupt.h. */
#include "setup/interrupt.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>

static volatile sig_atomic_t caught, watched, tied;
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

static void end_with_group(int number)
{
	if (tied > 0)
		kill(-tied, SIGKILL);
	signal(number, SIG_DFL);
	raise(number);
}

void fsd_interrupt_tie(pid_t group)
{
	struct sigaction current;

	tied = group;
	if (!sigaction(SIGINT, NULL, &current) && current.sa_handler == SIG_DFL)
		handle_with(end_with_group);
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
