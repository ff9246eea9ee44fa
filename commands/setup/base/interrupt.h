/* SIGINT and SIGTERM while setup builds. They end the current step, so that setup can take its changes back (rollback.h).
 * [main thread]
 */
#ifndef COMMANDS_SETUP_BASE_INTERRUPT_H
#define COMMANDS_SETUP_BASE_INTERRUPT_H

#include <sys/types.h>

/* From now on, SIGINT and SIGTERM are only noted. */
void fsd_interrupt_catch(void);

/* Has SIGINT or SIGTERM been caught? False again after fsd_interrupt_ignore(). */
bool fsd_interrupt_is_pending(void);

/* From now on, this process and its children ignore SIGINT and SIGTERM. */
void fsd_interrupt_ignore(void);

/* A caught signal also ends this child. Call it with 0 when the child has been reaped. */
void fsd_interrupt_watch(pid_t child);

/* Before fsd_interrupt_catch(), an interrupt ends setup at once. This makes it kill that process group too; 0 stands for none. */
void fsd_interrupt_tie(pid_t group);

/* Notes the modes of the terminal on standard input. Call it before the start of a child that may ask for a password, and with
 * false after its end. An interrupt that ends setup meanwhile kills the watched child, and restores those modes. */
void fsd_interrupt_guard_terminal(bool is_on);

/* In a child that executes no program: lets the signals end it, unless they are ignored. */
void fsd_interrupt_in_child(void);

/* Ends the process by the signal that was caught, if any. So a calling script stops too. */
void fsd_interrupt_deliver(void);

#endif
