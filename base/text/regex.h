/* Regular expressions, by PCRE2 within limits.
 *
 * Consul uses RE2, whose time is linear in the text. PCRE2 backtracks, so a search ends after
 * REGEX_STEPS_MAX steps, some 50 ns each; one that reaches the bound counts as no match. Back
 * references and look-around, which RE2 refuses, are accepted. */
#ifndef BASE_REGEX_H_
#define BASE_REGEX_H_

#include <stdint.h>

#include "base/err.h"
#include "base/slice.h"

struct regex;

enum {
    REGEX_PATTERN_MAX = 4096, /* bytes */
    REGEX_GROUPS_MAX = 10,
    REGEX_STEPS_MAX = 10000
};

/* Where an expression lives: @alloc returns zeroed memory that goes as a whole; NULL when there is
 * none. */
struct regex_memory {
    void *(*alloc)(void *arg, size_t n);
    void *arg;
};

/* Memory for callers that have no arena. Start with {0}, and pass regex_heap_alloc() and the heap
 * as a struct regex_memory. regex_heap_fini() frees all expressions in the heap. */
struct regex_heap {
    struct regex_block *blocks;
};
void *regex_heap_alloc(void *heap, size_t n);
void regex_heap_fini(struct regex_heap *heap);

/* Compile @pattern into the memory of @m, which is copied. NULL: @e says why. */
struct regex *regex_new(const struct regex_memory *m, struct slice pattern, struct errmsg *e);
/* True when @text holds a match anywhere. Takes the steps from *@steps, and ends where those end.
 */
bool regex_search_within(const struct regex *re, struct slice text, uint32_t *steps);
/* Searches with all of *@steps, even above REGEX_STEPS_MAX. If the search reaches a limit, its
 * result is unknown, and *@steps becomes 0. */
bool regex_search_complete(const struct regex *re, struct slice text, uint32_t *steps);
/* Searches with REGEX_STEPS_MAX; @groups gets the match and its groups, views into @text, those
 * without part in it empty. Returns how many, 0 when there is no match. */
unsigned regex_groups(const struct regex *re,
                      struct slice text,
                      struct slice groups[REGEX_GROUPS_MAX]);

#endif
