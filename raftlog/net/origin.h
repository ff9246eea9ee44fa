/* Finds out who is at the other end of a connection within this machine.
 *
 * Every user of a machine reaches its ports, and plain TCP has no credential that keeps them out. But the kernel knows the
 * owner of each socket (sock_diag(7)).
 */
#ifndef RAFTLOG_NET_ORIGIN_H
#define RAFTLOG_NET_ORIGIN_H

/* Could a user of this machine, other than root and this process's own, have made the accepted connection `fd`? True also if
 * its maker has closed it. False if it comes from another machine, or if the kernel has no sock_diag. [any thread] */
bool rlog_origin_may_be_other_user(int fd);

/* Does the dialled connection `fd` end at a socket of such a user, who may have bound the port of a stopped member? [any thread] */
bool rlog_origin_dialled_other_user(int fd);

#endif
