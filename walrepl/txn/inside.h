/* What the files of this folder share. Other folders do not include it. */
#ifndef WALREPL_TXN_INSIDE_H
#define WALREPL_TXN_INSIDE_H

#include <pthread.h>
#include <stdatomic.h>
#include "base/wrep.h"

/* What the transactions of all databases share. */
struct wrep_txns {
	_Atomic uint64_t sequence;	 /* of the next transaction of this process */
	_Atomic uint64_t wrote_ms;	 /* when an application last changed something */
	_Atomic unsigned proposal_count; /* submitted, and neither delivered nor failed */
	_Atomic(struct wrep_discard *) refused_discards; /* to be submitted again */
	_Atomic unsigned
		streaming_count; /* databases that have sent parts of an incomplete transaction */
	_Atomic bool plain_written;	  /* a regular file may have uncommitted writes */
	struct wrep_exclusive *exclusive; /* exclusive.c */
	struct wrep_unsynced *unsynced;	  /* unsynced.c */
	pthread_mutex_t lost_lock;	  /* a leaf */
	struct wrep_lost *lost GUARDED_BY(lost_lock);
};

#endif
