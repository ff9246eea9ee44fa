/* Numbers as bytes, at any alignment. The formats of dqlitefs are little-endian, and SQLite's are big-endian (_be).
 * [any thread] */
#ifndef RAFTLOG_BYTES_H
#define RAFTLOG_BYTES_H

#include <stdint.h>

static inline void rlog_put16(uint8_t *p, uint16_t v)
{
	p[0] = (uint8_t)v;
	p[1] = (uint8_t)(v >> 8);
}

static inline void rlog_put32(uint8_t *p, uint32_t v)
{
	rlog_put16(p, (uint16_t)v);
	rlog_put16(p + 2, (uint16_t)(v >> 16));
}

static inline void rlog_put64(uint8_t *p, uint64_t v)
{
	rlog_put32(p, (uint32_t)v);
	rlog_put32(p + 4, (uint32_t)(v >> 32));
}

static inline uint16_t rlog_get16(const uint8_t *p)
{
	return (uint16_t)(p[0] | p[1] << 8);
}

static inline uint32_t rlog_get32(const uint8_t *p)
{
	return (uint32_t)rlog_get16(p) | (uint32_t)rlog_get16(p + 2) << 16;
}

static inline uint64_t rlog_get64(const uint8_t *p)
{
	return (uint64_t)rlog_get32(p) | (uint64_t)rlog_get32(p + 4) << 32;
}

static inline void rlog_put_be32(uint8_t *p, uint32_t v)
{
	p[0] = (uint8_t)(v >> 24);
	p[1] = (uint8_t)(v >> 16);
	p[2] = (uint8_t)(v >> 8);
	p[3] = (uint8_t)v;
}

static inline uint16_t rlog_get_be16(const uint8_t *p)
{
	return (uint16_t)(p[0] << 8 | p[1]);
}

static inline uint32_t rlog_get_be32(const uint8_t *p)
{
	return (uint32_t)rlog_get_be16(p) << 16 | rlog_get_be16(p + 2);
}

#endif
