/* Search terms of the console's lists and of x/search. Pure.
 *
 * Every term must occur in one of the searched texts, ignoring case. A term that starts with "-"
 * must occur in none of them. */
#ifndef API_CONSOLE_SEARCH_TERMS_H_
#define API_CONSOLE_SEARCH_TERMS_H_

#include <stdbool.h>

#include "base/slice.h"

enum { SEARCH_TERMS_MAX = 16 }; /* further terms are ignored */

struct search_terms {
    unsigned n;
    struct search_term {
        struct slice text;
        bool negated;
    } items[SEARCH_TERMS_MAX];
};

/* Split @query at spaces. The terms borrow from @query. */
void search_terms_parse(struct search_terms *terms, struct slice query);
/* Return the first occurrence of @term, which must not be empty, in @text, or NULL. */
const char *search_term_find(struct slice text, struct slice term);
/* Return true if the @n @texts together satisfy all terms. */
bool search_terms_match(const struct search_terms *terms, const struct slice *texts, unsigned n);

#endif
