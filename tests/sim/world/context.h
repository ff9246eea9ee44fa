/* A stack and its registers. Tells AddressSanitizer of each switch. */
#ifndef TESTS_SIM_CONTEXT_H
#define TESTS_SIM_CONTEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <ucontext.h>

/* A zeroed one stands for the process's own stack. */
struct sim_context {
#ifdef __x86_64__
	void *registers; /* the stack pointer; the others are saved beneath it */
#else
	ucontext_t registers;
#endif
	const void *stack;
	size_t stack_bytes;
};

/* The first switch to `c` calls `entry`, which must not return, and is the same for all contexts. */
void sim_context_make(struct sim_context *c, void (*entry)(void));
/* Returns when somebody switches to `from`. */
void sim_context_switch(struct sim_context *from, struct sim_context *to);
/* The same, but nobody will: the stack of `from` is used again. */
_Noreturn void sim_context_leave(struct sim_context *from, struct sim_context *to);

#endif
