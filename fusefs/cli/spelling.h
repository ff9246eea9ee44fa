/* Finds the name that a mistyped word probably means.
 *
 * Words end at a blank or "=". Leading dashes, case, and "_" for "-" do not count. A name is a candidate if one edit
 * for every three characters turns the word into it, or if it contains the word. An edit inserts, deletes or replaces a
 * character, or swaps two neighbors (the optimal string alignment distance).
 */
#ifndef FUSEFS_SPELLING_H
#define FUSEFS_SPELLING_H

#define FSD_SPELLING_SIZE 32 /* longer words are cut */

struct fsd_spelling {
	const char *best; /* the closest candidate so far, as it was passed; NULL: none */
	unsigned edits;	  /* to `best` */
	char word[FSD_SPELLING_SIZE];
};

struct fsd_spelling fsd_spelling_of(const char *word);
void fsd_spelling_compare(struct fsd_spelling *spelling, const char *name);

#endif
