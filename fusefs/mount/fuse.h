/* libfuse's low-level API, of the version that is written for, and what older or unpatched ones lack of it. */
#ifndef FUSEFS_FUSE_H
#define FUSEFS_FUSE_H

#define FUSE_USE_VERSION 318
#include <errno.h>
#include <fuse_lowlevel.h>
#include <stdbool.h>

/* Of libfuse/0004-*.patch; without that it is no capability, and not to be had. */
#define FSD_CAP_ALLOW_IDMAP (1ULL << 63)

/* Without the patches before that one libfuse loses replies over io_uring that come from another thread. */
#if defined(FUSE_CAP_ALLOW_IDMAP) && FUSE_CAP_ALLOW_IDMAP == FSD_CAP_ALLOW_IDMAP
#define FSD_LIBFUSE_IS_PATCHED 1
#else
#define FSD_LIBFUSE_IS_PATCHED 0
#endif

/* Needs libfuse/0005-*.patch; without that no interrupt is reported. */
#ifndef FUSE_HAS_INTERRUPT_OP
#define fuse_req_unique(req) 0
#endif

#if FUSE_VERSION < 318
#define FUSE_CAP_OVER_IO_URING 0
#define fuse_req_is_uring(req) false
#define fuse_req_get_payload(req, payload, size, mr) (-EINVAL)
#endif

#if FUSE_VERSION >= 317
#define FSD_LIBFUSE_HAS_PASSTHROUGH 1
#else
#define FSD_LIBFUSE_HAS_PASSTHROUGH 0

static inline bool fuse_set_feature_flag(struct fuse_conn_info *conn, uint64_t flag)
{
	conn->want |= conn->capable & flag;
	return conn->capable & flag;
}

static inline void fuse_unset_feature_flag(struct fuse_conn_info *conn, uint64_t flag)
{
	conn->want &= ~flag;
}

#define FUSE_CAP_PASSTHROUGH 0
#endif

/* Where libfuse does not tell of a write that is to clear set-user-ID bits, the kernel has to clear them itself.
 * meson.build looks for that field. */
#ifdef FSD_LIBFUSE_HAS_KILL_SUIDGID
#define FSD_CAP_HANDLE_KILLPRIV FUSE_CAP_HANDLE_KILLPRIV_V2
#define fsd_fi_kills_suidgid(fi) ((fi)->kill_suidgid)
#else
#define FSD_CAP_HANDLE_KILLPRIV 0
#define fsd_fi_kills_suidgid(fi) false
#endif
#ifndef FUSE_SET_ATTR_KILL_SUID
#define FUSE_SET_ATTR_KILL_SUID 0
#endif

#ifdef FUSE_CAP_EXPIRE_ONLY
#define FSD_CAP_EXPIRE_ONLY FUSE_CAP_EXPIRE_ONLY
#else
#define FSD_CAP_EXPIRE_ONLY 0
#endif

/* Ask the kernel to send no FLUSH when this file is closed. Linux before 5.16 sends it all the same. */
static inline void fsd_fi_set_noflush(struct fuse_file_info *fi, bool noflush)
{
#if FUSE_VERSION >= 311
	fi->noflush = noflush;
#endif
}

#endif
