/* Every allocation of a daemon is noted in a table until it is freed.
 *
 * LeakSanitizer cannot do this: a crashed daemon leaks everything, rightly, and the stacks of fibers are unknown to it.
 * The memory of a crashed daemon is never freed, because SQLite's list of VFSes still points into it.
 */
#include "world/memory.h"

#include <execinfo.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "world/fiber.h"

#define CALLER __builtin_return_address(0)
#define FILLED_BYTES 1024 /* of new memory, so that reading it before writing shows, and repeats */
#define FILLING 0xa5

SIM_WRAPS(malloc);
SIM_WRAPS(calloc);
SIM_WRAPS(realloc);
SIM_WRAPS(aligned_alloc);
SIM_WRAPS(free);

struct allocation {
	void *memory; /* NULL: the slot is free */
	void *caller;
	size_t bytes;
	uint64_t serial;
	unsigned node, life;
};

static struct allocation *table; /* open addressing */
static size_t table_size, table_count;
static uint64_t next_serial;
static unsigned uncounted_depth;

static void *must(void *memory)
{
	if (!memory)
		sim_finding("the simulator is out of memory");
	return memory;
}

/* ---- the table ---- */

static size_t home_of(const void *memory)
{
	return (size_t)((uint64_t)(uintptr_t)memory * 0x9e3779b97f4a7c15 >> 32) & (table_size - 1);
}

static size_t slot_of(const void *memory)
{
	size_t i = home_of(memory);

	while (table[i].memory && table[i].memory != memory)
		i = (i + 1) & (table_size - 1);
	return i;
}

static void grow(void)
{
	struct allocation *former = table;
	const size_t former_size = table_size;

	table_size = table_size ? 2 * table_size : 4096;
	table = sim_alloc(table_size * sizeof *table);
	for (size_t i = 0; i < former_size; i++)
		if (former[i].memory)
			table[slot_of(former[i].memory)] = former[i];
	__real_free(former);
}

static void *note(void *memory, size_t bytes, void *caller)
{
	const struct sim_node *node = sim_self() ? sim_self()->node : NULL;
	struct allocation *slot;

	if (!memory || !node || uncounted_depth)
		return memory;
	if (2 * table_count >= table_size)
		grow();
	slot = &table[slot_of(memory)];
	table_count += !slot->memory;
	*slot = (struct allocation){memory, caller, bytes, next_serial++, node->index, node->life};
	return memory;
}

static void forget(const void *memory)
{
	const size_t mask = table_size - 1;
	size_t hole;

	if (!memory || !table)
		return;
	hole = slot_of(memory);
	if (!table[hole].memory)
		return;
	for (size_t i = (hole + 1) & mask; table[i].memory; i = (i + 1) & mask) {
		if (((i - home_of(table[i].memory)) & mask) < ((i - hole) & mask))
			continue;
		table[hole] = table[i];
		hole = i;
	}
	table[hole].memory = NULL;
	table_count--;
}

void sim_memory_check(const struct sim_node *node)
{
	const struct allocation *first = NULL;
	size_t count = 0, bytes = 0;

	for (const struct allocation *a = table; a < table + table_size; a++) {
		if (!a->memory || a->node != node->index || a->life != node->life)
			continue;
		count++;
		bytes += a->bytes;
		if (!first || a->serial < first->serial)
			first = a;
	}
	if (first)
		sim_finding(
			"the daemon has leaked %zu bytes in %zu blocks; the first, of %zu bytes, "
			"was allocated at %s",
			bytes, count, first->bytes, backtrace_symbols(&first->caller, 1)[0]);
}

/* ---- the test's own ---- */

void *sim_alloc(size_t bytes)
{
	return must(__real_calloc(1, bytes ? bytes : 1));
}

void *sim_realloc(void *memory, size_t bytes)
{
	return must(__real_realloc(memory, bytes ? bytes : 1));
}

char *sim_strdup(const char *text)
{
	return strcpy(sim_alloc(strlen(text) + 1), text);
}

void sim_uncounted_begin(void)
{
	uncounted_depth++;
}

void sim_uncounted_end(void)
{
	uncounted_depth--;
}

/* ---- the C library's ---- */

static void *filled(void *memory, size_t bytes)
{
	return memory ? memset(memory, FILLING, bytes < FILLED_BYTES ? bytes : FILLED_BYTES) : NULL;
}

static void *resize(void *memory, size_t bytes, void *caller)
{
	forget(memory);
	return note(must(__real_realloc(memory, bytes ? bytes : 1)), bytes, caller);
}

void *__wrap_malloc(size_t bytes)
{
	return note(filled(__real_malloc(bytes), bytes), bytes, CALLER);
}

void *__wrap_calloc(size_t count, size_t size)
{
	return note(__real_calloc(count, size), count * size, CALLER);
}

void *__wrap_aligned_alloc(size_t alignment, size_t bytes)
{
	return note(filled(__real_aligned_alloc(alignment, bytes), bytes), bytes, CALLER);
}

void *__wrap_realloc(void *memory, size_t bytes)
{
	return resize(memory, bytes, CALLER);
}

SIM_WRAPS(reallocarray);
void *__wrap_reallocarray(void *memory, size_t count, size_t size)
{
	size_t bytes;

	return ckd_mul(&bytes, count, size) ? NULL : resize(memory, bytes, CALLER);
}

void __wrap_free(void *memory)
{
	forget(memory);
	__real_free(memory);
}

SIM_WRAPS(strdup);
char *__wrap_strdup(const char *text)
{
	return note(__real_strdup(text), strlen(text) + 1, CALLER);
}

SIM_WRAPS(strndup);
char *__wrap_strndup(const char *text, size_t most)
{
	return note(__real_strndup(text, most), strnlen(text, most) + 1, CALLER);
}

SIM_WRAPS(asprintf);
__attribute__((format(printf, 2, 3))) int __wrap_asprintf(char **out, const char *format, ...)
{
	va_list ap;
	int len;

	va_start(ap, format);
	len = vasprintf(out, format, ap);
	va_end(ap);
	if (len >= 0)
		note(*out, (size_t)len + 1, CALLER);
	return len;
}

/* With _FORTIFY_SOURCE, the compiler calls this in place of asprintf(). */
__attribute__((format(printf, 3, 4))) int __wrap___asprintf_chk(char **out, int level,
								const char *format, ...);
int __wrap___asprintf_chk(char **out, int level, const char *format, ...)
{
	va_list ap;
	int len;

	va_start(ap, format);
	len = vasprintf(out, format, ap);
	va_end(ap);
	if (len >= 0)
		note(*out, (size_t)len + 1, CALLER);
	return len;
}

/* ---- SQLite's ---- */

static sqlite3_mem_methods usual;

static void *sqlite_malloc(int bytes)
{
	const unsigned is_applications = !sim_self()->is_daemons;
	void *memory;

	uncounted_depth += is_applications;
	memory = usual.xMalloc(bytes);
	uncounted_depth -= is_applications;
	return memory;
}

static void *sqlite_realloc(void *memory, int bytes)
{
	const unsigned is_applications = !sim_self()->is_daemons;

	uncounted_depth += is_applications;
	memory = usual.xRealloc(memory, bytes);
	uncounted_depth -= is_applications;
	return memory;
}

void sim_memory_configure_sqlite(void)
{
	sqlite3_mem_methods methods;

	sqlite3_config(SQLITE_CONFIG_GETMALLOC, &usual);
	methods = usual;
	methods.xMalloc = sqlite_malloc;
	methods.xRealloc = sqlite_realloc;
	sqlite3_config(SQLITE_CONFIG_MALLOC, &methods);
}
