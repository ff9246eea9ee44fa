/* The names in the mount as the log says them: databases and directories, each known by the index of the
 * entry that made it. Private to walrepl.
 *
 * Every rule about names is here: what may be made, removed and renamed depends on the tree alone, so on
 * nothing but the log, and every node decides alike. state.c asks for each entry. One thread at a time.
 */
#ifndef WALREPL_TREE_H
#define WALREPL_TREE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

struct wrep_tree;

struct wrep_tree_node {
	uint64_t id;
	const char *path; /* lasts until the node is renamed or removed */
	void *data;	  /* the owner's; NULL at first */
	struct wrep_tree_node *parent; /* NULL: at the top */
	LIST_HEAD(, wrep_tree_node) children;
	LIST_ENTRY(wrep_tree_node) sibling; /* unless it is at the top */
	uint16_t links;		       /* the hard links to a file, which cannot go before them */
	bool is_dir;
	bool was_exchanged; /* since the tree was built; it may choose an errno, never a verdict */
	char first_path[]; /* name_tree.c */
};

struct wrep_tree *wrep_tree_new(void); /* NULL: out of memory */
void wrep_tree_free(struct wrep_tree *t);
void wrep_tree_clear(struct wrep_tree *t);
/* NULL when there is none. */
struct wrep_tree_node *wrep_tree_find(const struct wrep_tree *t, uint64_t id);
struct wrep_tree_node *wrep_tree_find_path(const struct wrep_tree *t, const char *path);
/* Calls `each` for every node, in no order; it may not change the tree. */
void wrep_tree_each(const struct wrep_tree *t, void (*each)(void *arg, struct wrep_tree_node *n),
		    void *arg);

/* Walks all that is in `top`, at any depth: the node after `n`, which is `top` at first; or NULL. */
struct wrep_tree_node *wrep_tree_next_below(const struct wrep_tree_node *top,
					    const struct wrep_tree_node *n);
/* The length of the longest path in the directory, at any depth; its own if it is empty. */
size_t wrep_tree_longest_path(const struct wrep_tree_node *dir);

/* A database or a directory is made. 0; -ENOENT: there is no such directory; -ENOTDIR: it is a database;
 * -EEXIST: the name, or the id, is taken; -ENOMEM. */
int wrep_tree_add(struct wrep_tree *t, uint64_t id, const char *path, bool is_dir);
/* Makes the new node `id` a hard link to `file_id`. 0; -ENOENT: that is no file, or is a hard link itself; -EMLINK; -ENOMEM.
 * After an error the node is removed. */
int wrep_tree_link(struct wrep_tree *t, uint64_t id, uint64_t file_id);
/* The file of a hard link; else `n`. */
const struct wrep_tree_node *wrep_tree_follow(const struct wrep_tree *t,
					      const struct wrep_tree_node *n);
/* The next hard link to `file`, or NULL. `*at` is 0 at first. If there is one, this visits the hard links of all files. */
const struct wrep_tree_node *wrep_tree_next_link(const struct wrep_tree *t,
						 const struct wrep_tree_node *file, uint32_t *at);
/* It goes. 0, -ENOENT, -ENOTEMPTY. */
int wrep_tree_remove(struct wrep_tree *t, uint64_t id);
/* A database, or a directory with all that is in it, gets another name, and takes the place of what has it, if
 * anything: `*replaced` is the id of that then, else 0. 1; 0: it is called so already; -ENOENT (what is to be renamed, or
 * the directory that it is to be in), -ENOTDIR (that is none; or a database has the name that a directory is to get);
 * -EISDIR: the other way round; -ENOTEMPTY: the directory that has it is not empty; -EINVAL: a directory is to be in
 * itself; -EEXIST: the name is taken, with `keep`; -ENAMETOOLONG: of what is in the directory; -ENOMEM. */
int wrep_tree_rename(struct wrep_tree *t, uint64_t id, const char *path, bool keep,
		     uint64_t *replaced);
/* Each gets the name of the other, with all that is in it. 0; -EINVAL: one is the other, or is in it; -ENAMETOOLONG: of what is
 * in a directory; -ENOMEM. An error changes nothing. */
int wrep_tree_exchange(struct wrep_tree *t, struct wrep_tree_node *a, struct wrep_tree_node *b);

#endif
