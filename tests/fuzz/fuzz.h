/* What the fuzzers share. Each fuzz_*.c defines fuzz_one() and fuzz_seeds(), and fuzz.c connects
 * them to libFuzzer:
 *
 *   build/sanitized/tests/fuzz/fuzz_entry [-FLAG=VALUE...] DIRECTORY    fuzz, with this corpus
 *   build/sanitized/tests/fuzz/fuzz_entry FILE                          repeat one input
 *
 * The product's own encoders make the seeds, so the seeds follow every change of a format.
 */
#ifndef TESTS_FUZZ_H
#define TESTS_FUZZ_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "raftlog.h"

#define FUZZ_COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define FUZZ_CLUSTER 77
#define FUZZ_NODE 3

/* Runs one input. True if the parser accepted it. */
bool fuzz_one(const uint8_t *input, size_t len);

/* Calls fuzz_seed() for each valid input that it can make. */
void fuzz_seeds(void);

/* Adds an input to the corpus. Aborts unless fuzz_one() accepts it: a fuzzer whose seeds are
 * refused at the first check would test nothing. */
void fuzz_seed(const void *input, size_t len);
void fuzz_seed_texts(const char *const *texts, size_t count);

/* Aborts, with the condition and its place, unless it holds. */
#define MUST(condition) ((condition) ? (void)0 : fuzz_fail(#condition, __FILE__, __LINE__))
_Noreturn void fuzz_fail(const char *condition, const char *file, int line);

/* Bytes that are being put together. */
struct fuzz_bytes {
	uint8_t data[1 << 16];
	size_t len;
};

void fuzz_append(struct fuzz_bytes *to, const void *bytes, size_t len);

/* An input that holds several things is a list of pieces: a length of 16 bits, and the bytes. */
void fuzz_append_piece(struct fuzz_bytes *to, const void *bytes, size_t len);

/* Takes the first piece off the input, or returns NULL at its end. A length that is too large means
 * all the rest. The caller drops the reference. */
struct rlog_buf *fuzz_next_piece(const uint8_t **input, size_t *len);

/* Copies of exactly this size, so that AddressSanitizer sees a read past the end. The caller drops
 * the buffer and frees the text. */
struct rlog_buf *fuzz_buf(const void *bytes, size_t len);
char *fuzz_text(const void *bytes, size_t len);

/* A file in memory with this content. The caller closes it. */
int fuzz_file(const void *bytes, size_t len);

/* A directory in $TMPDIR, which is removed at a normal exit. */
const char *fuzz_directory(void);

/* Reads these bytes, so that AddressSanitizer checks a pointer and a length from a parser. */
void fuzz_touch(const void *bytes, size_t len);

#endif
