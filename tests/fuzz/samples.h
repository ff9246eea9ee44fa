/* Valid values that several fuzzers put into their seeds. The caller drops the references. */
#ifndef TESTS_FUZZ_SAMPLES_H
#define TESTS_FUZZ_SAMPLES_H

#include "fuzz.h"

#define SAMPLE_PAGE_BYTES 512u

/* A manifest as of entry 9. Level 1 has two databases and two directories, level 3 also a regular
 * file and a symbolic link, and level 5 also an extended attribute. */
struct rlog_buf *sample_manifest(unsigned level);

/* The snapshot image of FUZZ_NODE alone at `index`, in term 1. */
struct rlog_buf *sample_image(uint64_t index, const struct rlog_buf *payload);

#endif
