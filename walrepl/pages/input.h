/* A side file as playback reads it. A replicated one has page hashes, and each read is checked against them: an earlier check of
 * the file says nothing about a later read. Any thread; the caller serialises calls on one input.
 */
#ifndef WALREPL_PAGES_INPUT_H
#define WALREPL_PAGES_INPUT_H

#include <sys/types.h>
#include "pages/pagesum.h"

struct wrep_input {
	int fd;				/* -1: there is no file */
	struct wrep_input_check *check; /* NULL: reads are not checked */
};

/* From now on the input shows only the content with these hashes, which it copies. `tail`: the bytes in the last page, or 0 if
 * that is whole. 0 or -ENOMEM. */
int wrep_input_expect(struct wrep_input *s, const struct wrep_pagesum *sum, uint32_t tail);
/* Closes the descriptor, if there is one, and frees the hashes. May be repeated. */
void wrep_input_close(struct wrep_input *s);

/* The size in bytes, or -errno. */
int64_t wrep_input_size(const struct wrep_input *s);
/* As rlog_read_some(). -EILSEQ: the read was bad, or the file is damaged or has changed. */
ssize_t wrep_input_read(const struct wrep_input *s, void *buf, size_t len, uint64_t off);
/* Reads exactly `len` bytes. 0, -EIO if the file ends early, or an error of wrep_input_read(). */
int wrep_input_read_exact(const struct wrep_input *s, void *buf, size_t len, uint64_t off);

#endif
