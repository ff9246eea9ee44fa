/* The replica's side of locks.h. */
#ifndef WALREPL_LOCK_LEASE_H
#define WALREPL_LOCK_LEASE_H

struct wrep;

/* 0 or -ENOMEM. */
int wrep_leases_new(struct wrep *w);
/* After wrep_flocks_clear(): the leases let go of their files. */
void wrep_leases_clear(struct wrep *w);
void wrep_leases_free(struct wrep *w);

#endif
