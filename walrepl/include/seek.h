/* The holes of a file, as applications see them. */
#ifndef WALREPL_SEEK_H
#define WALREPL_SEEK_H

#include <stdint.h>

struct wrep_file;

/* The offset of the first byte at or after `off` that is data, or that lies in a hole. `size` is the size of the open file, greater
 * than `off`, and the result if there is no such byte. Only a replicated regular file has holes, of whole pages, and only while this
 * node has applied all its commits. [any thread, no lock held] */
uint64_t wrep_file_seek(struct wrep_file *f, uint64_t off, uint64_t size, bool finds_data);

#endif
