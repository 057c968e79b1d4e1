#include "api/console/search_terms.h"

void search_terms_parse(struct words *w, struct slice q)
{
    w->n = 0;
    while (q.len > 0 && w->n < WORDS_MAX) {
        size_t n = 0;
        while (n < q.len && q.p[n] != ' ') {
            n++;
        }
        const bool absent = n > 1 && q.p[0] == '-';
        if (n > 0) {
            w->at[w->n++] = (struct word){slice_of(q.p + absent, n - absent), absent};
        }
        n += n < q.len ? 1 : 0; /* the blank */
        q = slice_of(q.p + n, q.len - n);
    }
}

bool search_term_occurs(struct slice text, struct slice word)
{
    const char first = slice_lower(word.p[0]);
    for (size_t i = 0; i + word.len <= text.len; i++) {
        if (slice_lower(text.p[i]) == first && slice_ieq(slice_of(text.p + i, word.len), word)) {
            return true;
        }
    }
    return false;
}

bool search_terms_match(const struct words *w, const struct slice *texts, unsigned n)
{
    for (unsigned i = 0; i < w->n; i++) {
        bool found = false;
        for (unsigned k = 0; !found && k < n; k++) {
            found = search_term_occurs(texts[k], w->at[i].text);
        }
        if (found == w->at[i].absent) {
            return false;
        }
    }
    return true;
}
