/* swapcontext() makes a system call for the signal mask, which would take most of a run's time. So x86-64 has a switch
 * of its own. */
#include "world/context.h"

#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include "world/fiber.h"

#define STACK_BYTES (1u << 20)
#define GUARD_BYTES (64u << 10)
#define SPARE_STACKS 64

/* NULL without AddressSanitizer. */
__attribute__((weak)) void __sanitizer_start_switch_fiber(void **fake, const void *stack,
							  size_t bytes);
__attribute__((weak)) void __sanitizer_finish_switch_fiber(void *fake, const void **stack,
							   size_t *bytes);
__attribute__((weak)) void __asan_unpoison_memory_region(const volatile void *at, size_t bytes);

SIM_WRAPS(mmap64);

static const void *spare_stacks[SPARE_STACKS];
static unsigned spare_count;
static struct sim_context *came_from;
static void (*entry_of_all)(void);

static void arrive(void *fake_stack)
{
	if (__sanitizer_finish_switch_fiber)
		__sanitizer_finish_switch_fiber(fake_stack, &came_from->stack,
						&came_from->stack_bytes);
}

static void begin(void)
{
	arrive(NULL);
	entry_of_all();
	abort();
}

#ifdef __x86_64__
void sim_context_swap(void **save, void *load);
__asm__(".pushsection .text\n"
	".globl sim_context_swap\n"
	".type sim_context_swap, @function\n"
	"sim_context_swap:\n"
	"	push %rbp; push %rbx; push %r12; push %r13; push %r14; push %r15\n"
	"	mov %rsp, (%rdi)\n"
	"	mov %rsi, %rsp\n"
	"	pop %r15; pop %r14; pop %r13; pop %r12; pop %rbx; pop %rbp\n"
	"	ret\n"
	".popsection\n");

/* From the top: a null return address for begin(), begin() itself, and six registers. */
static void prepare(struct sim_context *c)
{
	uintptr_t *top = (uintptr_t *)((char *)c->stack + c->stack_bytes);

	for (int i = 1; i <= 8; i++)
		top[-i] = i == 2 ? (uintptr_t)begin : 0;
	c->registers = top - 8;
}

static void swap(struct sim_context *from, struct sim_context *to)
{
	sim_context_swap(&from->registers, to->registers);
}
#else
static void prepare(struct sim_context *c)
{
	getcontext(&c->registers);
	c->registers.uc_stack = (stack_t){.ss_sp = (void *)c->stack, .ss_size = c->stack_bytes};
	makecontext(&c->registers, begin, 0);
}

static void swap(struct sim_context *from, struct sim_context *to)
{
	swapcontext(&from->registers, &to->registers);
}
#endif

static const void *new_stack(void)
{
	char *at;

	if (spare_count) {
		if (__asan_unpoison_memory_region)
			__asan_unpoison_memory_region(spare_stacks[spare_count - 1], STACK_BYTES);
		return spare_stacks[--spare_count];
	}
	at = __real_mmap64(NULL, GUARD_BYTES + STACK_BYTES, PROT_READ | PROT_WRITE,
			   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (at == MAP_FAILED || mprotect(at, GUARD_BYTES, PROT_NONE))
		sim_finding("the simulator has no memory for another stack");
	return at + GUARD_BYTES;
}

void sim_context_make(struct sim_context *c, void (*entry)(void))
{
	entry_of_all = entry;
	c->stack = new_stack();
	c->stack_bytes = STACK_BYTES;
	prepare(c);
}

void sim_context_switch(struct sim_context *from, struct sim_context *to)
{
	void *fake_stack = NULL;

	came_from = from;
	if (__sanitizer_start_switch_fiber)
		__sanitizer_start_switch_fiber(&fake_stack, to->stack, to->stack_bytes);
	swap(from, to);
	arrive(fake_stack);
}

void sim_context_leave(struct sim_context *from, struct sim_context *to)
{
	if (spare_count < SPARE_STACKS)
		spare_stacks[spare_count++] = from->stack;
	came_from = from;
	if (__sanitizer_start_switch_fiber)
		__sanitizer_start_switch_fiber(NULL, to->stack, to->stack_bytes);
	swap(from, to);
	abort();
}
