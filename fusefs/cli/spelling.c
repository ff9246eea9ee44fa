#include "cli/spelling.h"

#include <ctype.h>
#include <string.h>
#include <sys/param.h>

#define CONTAINED_MIN 3 /* shorter words are part of too many names */

static unsigned count_edits(const char *a, const char *b)
{
	/* edits[i][j] turns the first i characters of `a` into the first j of `b`. */
	unsigned edits[FSD_SPELLING_SIZE][FSD_SPELLING_SIZE] = {0};
	const size_t a_len = strlen(a), b_len = strlen(b);

	for (unsigned i = 0; i <= a_len; i++) {
		for (unsigned j = 0; j <= b_len; j++) {
			unsigned least = i + j;

			if (i && j)
				least = MIN(MIN(edits[i - 1][j], edits[i][j - 1]) + 1,
					    edits[i - 1][j - 1] + (a[i - 1] != b[j - 1]));
			if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
				least = MIN(least, edits[i - 2][j - 2] + 1);
			edits[i][j] = least;
		}
	}
	return edits[a_len][b_len];
}

struct fsd_spelling fsd_spelling_of(const char *word)
{
	struct fsd_spelling spelling = {0};

	word += strspn(word, "-");
	for (size_t i = 0; i + 1 < FSD_SPELLING_SIZE && !strchr(" =", word[i]); i++)
		spelling.word[i] = (char)(word[i] == '_' ? '-' : tolower((unsigned char)word[i]));
	return spelling;
}

void fsd_spelling_compare(struct fsd_spelling *spelling, const char *name)
{
	const struct fsd_spelling other = fsd_spelling_of(name);
	const unsigned edits = count_edits(spelling->word, other.word);
	const size_t len = strlen(spelling->word);

	if (edits > len / 3 && (len < CONTAINED_MIN || !strstr(other.word, spelling->word)))
		return;
	if (!spelling->best || edits < spelling->edits) {
		spelling->best = name;
		spelling->edits = edits;
	}
}
