/* The output of `dqlitefs --version`. */
#ifndef FUSEFS_ABOUT_H
#define FUSEFS_ABOUT_H

/* Prints one line whose second word is the program's version. `commit` is the commit that it was built from. */
void fsd_about_print(const char *commit);

#endif
