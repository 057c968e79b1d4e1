/* Parsing and matching of search terms. */
#include "api/console/search_terms.h"

void search_terms_parse(struct search_terms *terms, struct slice query)
{
    terms->n = 0;
    while (query.len > 0 && terms->n < SEARCH_TERMS_MAX) {
        size_t n = 0;
        while (n < query.len && query.p[n] != ' ') {
            n++;
        }
        const bool negated = n > 1 && query.p[0] == '-';
        if (n > 0) {
            terms->items[terms->n++] =
                (struct search_term){slice_of(query.p + negated, n - negated), negated};
        }
        n += n < query.len ? 1 : 0; /* skip the space */
        query = slice_of(query.p + n, query.len - n);
    }
}

const char *search_term_find(struct slice text, struct slice term)
{
    const char first = slice_lower(term.p[0]);
    for (size_t i = 0; i + term.len <= text.len; i++) {
        if (slice_lower(text.p[i]) == first && slice_ieq(slice_of(text.p + i, term.len), term)) {
            return text.p + i;
        }
    }
    return NULL;
}

bool search_terms_match(const struct search_terms *terms, const struct slice *texts, unsigned n)
{
    for (unsigned i = 0; i < terms->n; i++) {
        bool found = false;
        for (unsigned k = 0; !found && k < n; k++) {
            found = search_term_find(texts[k], terms->items[i].text) != NULL;
        }
        if (found == terms->items[i].negated) {
            return false;
        }
    }
    return true;
}
