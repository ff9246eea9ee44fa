/* Removes files as root from trees that the application's user can change meanwhile.
 *
 * Each removal goes through the descriptor of its directory, so no symbolic link leads it out of the tree. It enters no other file
 * system. Paths are absolute and resolved.
 */
#ifndef COMMANDS_SETUP_DATA_REMOVAL_H
#define COMMANDS_SETUP_DATA_REMOVAL_H

/* Removes a tree, which may be missing. False after an error message. */
bool fsd_removal_of_tree(const char *path);

/* Removes all that is in a directory. False after an error message. */
bool fsd_removal_of_content(const char *path);

/* Removes the sockets that a stopped application has left. They hold nothing, and no copy can have them. Best effort. */
void fsd_removal_of_sockets(const char *path);

#endif
