/* Does a node hear of what its cluster commits? A copy that is made on one that does not may lack the newest commits. */
#ifndef FUSEFS_MAJORITY_H
#define FUSEFS_MAJORITY_H

#include <stdbool.h>

/* Print a line on stderr if the node with the data directory `data` is cut off from a majority of the voters. */
void fsd_warn_without_majority(const char *data);

/* Prints a line on stderr if copies lack extended attributes, because the node was mounted without --xattrs. */
void fsd_warn_of_hidden_xattrs(const char *data);

/* Does that node serve, and know a leader? False when its daemon does not answer. Costs no look at the databases. */
bool fsd_is_in_touch(const char *data);

#endif
