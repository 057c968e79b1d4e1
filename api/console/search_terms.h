/* The words that somebody searches for. Each must be in one of the texts, in any case of letters;
 * one that begins with "-" in none. Pure. */
#ifndef API_CONSOLE_SEARCH_TERMS_H_
#define API_CONSOLE_SEARCH_TERMS_H_

#include <stdbool.h>

#include "base/slice.h"

enum { WORDS_MAX = 16 }; /* what is beyond is not looked at */

struct words {
    unsigned n;
    struct word {
        struct slice text;
        bool absent;
    } at[WORDS_MAX];
};

/* Views into @q. */
void search_terms_parse(struct words *w, struct slice q);
/* Is @word, which is not empty, in @text? */
bool search_term_occurs(struct slice text, struct slice word);
bool search_terms_match(const struct words *w, const struct slice *texts, unsigned n);

#endif
