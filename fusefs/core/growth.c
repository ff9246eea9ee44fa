/* See growth.h. */
#include "core/growth.h"

#include <pthread.h>
#include <stdlib.h>
#include "core/admission.h"
#include "core/inode.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "scope.h"

struct fsd_held_reply {
	fuse_req_t req;
	struct fuse_entry_param entry;
	struct fsd_held_reply *next;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static LIST_HEAD(, fsd_growth) growths GUARDED_BY(lock);

void fsd_growth_begin(struct fsd_growth *growth, uint64_t number)
{
	LOCK_SCOPE(lock);

	*growth = (struct fsd_growth){.number = number};
	LIST_INSERT_HEAD(&growths, growth, entry);
}

static void send_reply(struct fsd *fs, const struct fsd_held_reply *held)
{
	if (!held->entry.ino) {
		fuse_reply_attr(held->req, &held->entry.attr, held->entry.attr_timeout);
	} else if (fuse_reply_entry(held->req, &held->entry) && fsd_enter_as(fs, NULL, true)) {
		fsd_inode_forget(fs, held->entry.ino, 1);
		fsd_leave(fs);
	}
}

void fsd_growth_end(struct fsd *fs, struct fsd_growth *growth)
{
	pthread_mutex_lock(&lock);
	LIST_REMOVE(growth, entry);
	pthread_mutex_unlock(&lock);
	while (growth->replies) {
		struct fsd_held_reply *held = growth->replies;

		growth->replies = held->next;
		send_reply(fs, held);
		free(held);
	}
}

void fsd_growth_tell(struct fsd *fs, uint64_t number)
{
	struct fsd_inode *inode;
	struct stat st;
	bool tells;

	if (!fsd_enter_as(fs, NULL, true))
		return;
	inode = fsd_inode_find(fs, number);
	tells = inode && inode->cache.may_be_mapped && !fsd_inode_attr(inode, &st) && st.st_size;
	if (inode)
		fsd_inode_unref(fs, inode);
	fsd_leave(fs);
	if (tells) /* it fails only if the kernel has lost the file, or after the size has risen */
		fsd_raise_size(fsd_session_device(fs->session), number, (uint64_t)st.st_size);
}

bool fsd_growth_holds_reply(fuse_req_t req, const struct fsd_inode *inode,
			    const struct fuse_entry_param *reply)
{
	struct fsd_held_reply *held;
	struct fsd_growth *growth;

	if (!inode->cache.may_be_mapped || fsd_is_internal(fsd_of(req), req))
		return false;
	LOCK_SCOPE(lock);
	LIST_FOREACH(growth, &growths, entry)
		if (growth->number == inode->id)
			break;
	held = growth ? malloc(sizeof(*held)) : NULL;
	if (!held)
		return false;
	*held = (struct fsd_held_reply){req, *reply, growth->replies};
	growth->replies = held;
	return true;
}
