/* Shared libraries that are loaded at their first use, because most runs of the program need none of their functions.
 * Together with their own dependencies, they would more than double the processor time of a start.
 *
 * A user lists the functions in a macro, which yields both a struct of pointers and the names to fill it from:
 *
 *	#define FUNCTIONS(X) X(crc32) X(adler32)
 *	static struct { FUNCTIONS(FSD_DL_POINTER) } zlib;
 *	FSD_DL_NOTE("libz.so.1", "Checksums");
 *	... fsd_dl_load("libz.so.1", (const char *[]){FUNCTIONS(FSD_DL_NAME) NULL}, &zlib, errmsg) ...
 */
#ifndef FUSEFS_BASE_DL_H
#define FUSEFS_BASE_DL_H

#include <stdint.h>
#include "base/log.h"

// NOLINTNEXTLINE(bugprone-macro-parentheses): it declares a member
#define FSD_DL_POINTER(function) __typeof__(function) *function;
#define FSD_DL_NAME(function) #function,

/* Names the library in the ELF section .note.dlopen, in systemd's format "dlopen() Metadata for ELF Files". scripts/package and
 * scripts/image take the dependency from there. At most one in a file; both arguments are string literals. */
#define FSD_DL_NOTE(soname, purpose)                                                    \
	FSD_DL_NOTE_OF("[{\"soname\":[\"" soname "\"],\"description\":\"" purpose "\"," \
		       "\"priority\":\"required\"}]")
#define FSD_DL_NOTE_OF(json)                                                             \
	__attribute__((used, section(".note.dlopen"), aligned(4))) static const struct { \
		uint32_t owner_bytes, text_bytes, type;                                  \
		char owner[4], text[(sizeof(json) + 3) / 4 * 4];                         \
	} dlopen_note = {4, sizeof(json), 0x407c0c0a, "FDO", json}

/* Loads the library for the rest of the process, and stores the address of each of `names`, which ends with NULL, in the struct
 * `pointers`. Returns 0, or -ELIBACC and a message. [any thread, while no other uses `pointers`] */
int fsd_dl_load(const char *soname, const char *const *names, void *pointers,
		char errmsg[FSD_ERRMSG_SIZE]);

#endif
