/* An open whose answer the kernel does not take. The test is libfuse, which frees a request with its answer, and walrepl. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/moved.h"
#include "mount/mount.h"
#include "ops/ops.h"

#define APPLIER 7

static struct fsd fs;
static bool answered, released;

const struct fuse_ctx *__wrap_fuse_req_ctx(fuse_req_t req);
void *__wrap_fuse_req_userdata(fuse_req_t req);
int __wrap_fuse_reply_open(fuse_req_t req, const struct fuse_file_info *fi);
int __wrap_fuse_passthrough_open(fuse_req_t req, int fd);
int __wrap_fuse_passthrough_close(fuse_req_t req, int id);
pid_t __wrap_wrep_applier_tid(const struct wrep *w);
_Atomic(void *) *__wrap_wrep_file_host_data(struct wrep_file *f);
enum wrep_kind __wrap_wrep_file_kind(const struct wrep_file *f);
int __wrap_wrep_file_fd(struct wrep_file *f);
bool __wrap_wrep_file_is_ordinary(struct wrep_file *f);
int __wrap_wrep_file_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op);
void __wrap_wrep_file_release(struct wrep_file *f, struct wrep_handle *handle, bool internal);

const struct fuse_ctx *__wrap_fuse_req_ctx(fuse_req_t req)
{
	static const struct fuse_ctx ctx = {.pid = APPLIER};

	assert_false(answered);
	return &ctx;
}

void *__wrap_fuse_req_userdata(fuse_req_t req)
{
	assert_false(answered);
	return &fs;
}

int __wrap_fuse_reply_open(fuse_req_t req, const struct fuse_file_info *fi)
{
	answered = true;
	return -ENOENT;
}

int __wrap_fuse_passthrough_open(fuse_req_t req, int fd)
{
	return 1;
}

int __wrap_fuse_passthrough_close(fuse_req_t req, int id)
{
	assert_false(answered);
	return 0;
}

pid_t __wrap_wrep_applier_tid(const struct wrep *w)
{
	return APPLIER;
}

_Atomic(void *) *__wrap_wrep_file_host_data(struct wrep_file *f)
{
	static _Atomic(void *) number = (void *)2;

	return &number;
}

enum wrep_kind __wrap_wrep_file_kind(const struct wrep_file *f)
{
	return WREP_SHM;
}

bool __wrap_wrep_file_is_ordinary(struct wrep_file *f)
{
	return true;
}

int __wrap_wrep_file_fd(struct wrep_file *f)
{
	return -1;
}

int __wrap_wrep_file_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	return 0;
}

void __wrap_wrep_file_release(struct wrep_file *f, struct wrep_handle *handle, bool internal)
{
	released = true;
}

/* No attempt waits here. */
void __wrap_wrep_request_begin(struct wrep *w, struct wrep_request *request, struct wrep_op *op);
void __wrap_wrep_request_begin(struct wrep *w, struct wrep_request *request, struct wrep_op *op)
{
}

static void request_is_not_used_behind_its_answer(void **state)
{
	struct fuse_file_info fi = {0};
	struct fsd_inode *inode;

	(void)state;
	fs.admission = fsd_admission_new();
	fs.handles = fsd_handles_new();
	fs.inodes = fsd_inodes_new();
	inode = fsd_inode_of(&fs, (struct wrep_file *)&fs); /* neither is looked into */
	fsd_op_open((fuse_req_t)&fs, inode->id, &fi);
	assert_true(answered && released);
	assert_int_equal(inode->backing_opens, 0);
}

static void handles_keep_their_numbers_while_the_table_grows(void **state)
{
	enum { COUNT = 5000 };
	static struct fsd_handle *handles[COUNT];
	static struct fsd own;
	uint64_t freed;

	(void)state;
	own.handles = fsd_handles_new();
	for (int i = 0; i < COUNT; i++)
		assert_non_null(handles[i] = fsd_handle_new(&own, FSD_BY_APPLIER, i));
	for (int i = 0; i < COUNT; i++) {
		struct fuse_file_info fi = {0};

		fsd_handle_describe(handles[i], &fi);
		assert_in_range(fi.fh, 1, COUNT);
		assert_ptr_equal(fsd_handle_of(&own, &fi), handles[i]);
		assert_int_equal(handles[i]->wrep.flags, i);
	}
	freed = handles[COUNT / 2]->number;
	fsd_handle_close(&own, handles[COUNT / 2], NULL);
	assert_int_equal(fsd_handle_new(&own, FSD_BY_APPLIER, 0)->number, freed);
}

static void lookup_of_a_moved_file_admits_no_other_thread(void **state)
{
	enum { THREAD = 100 };
	struct wrep_file *file = (struct wrep_file *)&fs;
	struct fsd_inode *inode;
	uint32_t before;

	(void)state;
	if (!fs.inodes)
		fs.inodes = fsd_inodes_new();
	inode = fsd_inode_of(&fs, file);
	assert_int_equal(fsd_moved_admit(&fs, inode, THREAD), 0);

	before = fsd_moved_count();
	fsd_moved_file(&fs, file);
	fsd_moved_looked_up(inode, THREAD, fsd_moved_count());
	assert_int_equal(fsd_moved_admit(&fs, inode, THREAD), 0);
	for (pid_t other = THREAD + 1; other < THREAD + 1000; other++) {
		assert_int_equal(fsd_moved_admit(&fs, inode, other), -ESTALE);
		assert_int_equal(fsd_moved_admit(&fs, inode, other), 0);
	}

	/* A lookup that the rename has overtaken may have found the previous name. */
	fsd_moved_looked_up(inode, THREAD - 1, before);
	assert_int_equal(fsd_moved_admit(&fs, inode, THREAD - 1), -ESTALE);
	fsd_moved_file(&fs, file);
	assert_int_equal(fsd_moved_admit(&fs, inode, THREAD), -ESTALE);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(request_is_not_used_behind_its_answer),
		cmocka_unit_test(handles_keep_their_numbers_while_the_table_grows),
		cmocka_unit_test(lookup_of_a_moved_file_admits_no_other_thread),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
