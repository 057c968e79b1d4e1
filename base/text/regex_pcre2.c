/* Everything PCRE2 allocates comes from the owner's memory and goes with it. 64 KiB of it are for
 * backtracking.
 *
 * The library's own limit counts anew for each place at which a match may begin, so it bounds no
 * search of a long text. What does is a callout before each item of the pattern: a step is an item
 * tried, or STEP_BYTES of text run through on the way to it. */
#include "base/text/regex.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

enum {
    HEAP_MAX_KIB = 64,
    NEST_MAX = 50,
    STEP_BYTES = 32,
    SEARCH_STEPS = 15 /* what any search costs, its text being short */
};

struct regex {
    pcre2_code *code;
    pcre2_match_data *data;
    pcre2_match_context *context;
};

static void *arena_alloc(size_t n, void *arg)
{
    const struct regex_memory *m = arg;
    return m->alloc(m->arg, n);
}

static void arena_free(void *p, void *arg)
{
    (void)p; /* the arena is freed as a whole */
    (void)arg;
}

struct regex_block {
    struct regex_block *next;
    max_align_t data[];
};

void *regex_heap_alloc(void *heap, size_t n)
{
    struct regex_heap *h = heap;
    struct regex_block *block = calloc(1, sizeof *block + n);
    if (block == NULL) {
        return NULL;
    }
    block->next = h->blocks;
    h->blocks = block;
    return block->data;
}

void regex_heap_fini(struct regex_heap *heap)
{
    while (heap->blocks != NULL) {
        struct regex_block *block = heap->blocks;
        heap->blocks = block->next;
        free(block);
    }
}

static const char out_of_memory[] = "out of memory";

/* Say why @pattern does not compile, as Go does where the fault is one that Go knows by the same
 * name. */
static void explain(struct errmsg *e, int code, size_t at, struct slice pattern)
{
    int shown = pattern.len > 128 ? 128 : (int)pattern.len;
    if (code == PCRE2_ERROR_QUANTIFIER_INVALID && at <= pattern.len && pattern.len > 0) {
        at -= at > 0 && (at == pattern.len || strchr("*+?", pattern.p[at]) == NULL) ? 1 : 0;
        (void)err_set(e, E_INVAL,
                      "error parsing regexp: missing argument to repetition operator: `%c`",
                      pattern.p[at]);
    } else if (code == PCRE2_ERROR_MISSING_CLOSING_PARENTHESIS) {
        (void)err_set(e, E_INVAL, "error parsing regexp: missing closing ): `%.*s`", shown,
                      pattern.p);
    } else if (code == PCRE2_ERROR_UNMATCHED_CLOSING_PARENTHESIS) {
        (void)err_set(e, E_INVAL, "error parsing regexp: unexpected ): `%.*s`", shown, pattern.p);
    } else {
        PCRE2_UCHAR why[256];
        (void)pcre2_get_error_message(code, why, sizeof why);
        (void)err_set(e, E_INVAL, "error parsing regexp: %s at offset %zu", (const char *)why, at);
    }
}

static pcre2_code *compile(pcre2_general_context *general, struct slice pattern, struct errmsg *e)
{
    int code;
    PCRE2_SIZE at;
    pcre2_compile_context *cc = pcre2_compile_context_create(general);
    if (cc == NULL) {
        (void)err_set(e, E_NOMEM, out_of_memory);
        return NULL;
    }
    (void)pcre2_set_parens_nest_limit(cc, NEST_MAX);
    (void)pcre2_set_max_pattern_length(cc, REGEX_PATTERN_MAX);
    pcre2_code *re = pcre2_compile(
        (PCRE2_SPTR)pattern.p, pattern.len,
        PCRE2_UTF | PCRE2_MATCH_INVALID_UTF | PCRE2_NEVER_BACKSLASH_C | PCRE2_AUTO_CALLOUT, &code,
        &at, cc);
    if (re == NULL) {
        explain(e, code, at, pattern);
    }
    return re;
}

struct regex *regex_new(const struct regex_memory *m, struct slice pattern, struct errmsg *e)
{
    struct regex_memory *arena = m->alloc(m->arg, sizeof *arena);
    struct regex *re = m->alloc(m->arg, sizeof *re);
    if (arena == NULL || re == NULL) {
        (void)err_set(e, E_NOMEM, out_of_memory);
        return NULL;
    }
    *arena = *m; /* outlives the call, as what is allocated through it does */
    pcre2_general_context *general = pcre2_general_context_create(arena_alloc, arena_free, arena);
    re->code = general == NULL ? NULL : compile(general, pattern, e);
    if (re->code == NULL) {
        return NULL;
    }
    re->data = pcre2_match_data_create(REGEX_GROUPS_MAX, general);
    re->context = pcre2_match_context_create(general);
    if (re->data == NULL || re->context == NULL) {
        (void)err_set(e, E_NOMEM, out_of_memory);
        return NULL;
    }
    (void)pcre2_set_heap_limit(re->context, HEAP_MAX_KIB);
    return re;
}

/* What a search may take yet. */
struct allowance {
    uint32_t steps;
    size_t at; /* in the text, at the last step */
};

static int on_step(pcre2_callout_block *block, void *arg)
{
    struct allowance *a = arg;
    size_t at = block->current_position;
    size_t took = 1 + (at > a->at ? at - a->at : a->at - at) / STEP_BYTES;
    a->at = at;
    a->steps = took < a->steps ? a->steps - (uint32_t)took : 0;
    return a->steps > 0 ? 0 : PCRE2_ERROR_CALLOUT;
}

static int match(const struct regex *re, struct slice text, uint32_t limit, uint32_t *steps)
{
    PCRE2_SPTR p = text.len > 0 ? (PCRE2_SPTR)text.p : (PCRE2_SPTR) "";
    const uint32_t most = *steps < limit ? *steps : limit;
    struct allowance a = {.steps = most};
    (void)pcre2_set_match_limit(re->context, limit);
    (void)pcre2_set_callout(re->context, on_step, &a); /* always succeeds */
    int rc = pcre2_match(re->code, p, text.len, 0, 0, re->data, re->context);
    uint32_t took = most - a.steps + SEARCH_STEPS;
    *steps = took < *steps ? *steps - took : 0;
    return rc;
}

bool regex_search_within(const struct regex *re, struct slice text, uint32_t *steps)
{
    /* 0 is a match with more groups than there is room for */
    return match(re, text, REGEX_STEPS_MAX, steps) >= 0;
}

bool regex_search_complete(const struct regex *re, struct slice text, uint32_t *steps)
{
    const int rc = match(re, text, *steps, steps);
    if (rc < 0 && rc != PCRE2_ERROR_NOMATCH) {
        *steps = 0;
    }
    return rc >= 0;
}

unsigned regex_groups(const struct regex *re,
                      struct slice text,
                      struct slice groups[REGEX_GROUPS_MAX])
{
    uint32_t steps = UINT32_MAX;
    text = text.len > 0 ? text : SLICE_LIT(""); /* groups point into it */
    int n = match(re, text, REGEX_STEPS_MAX, &steps);
    if (n < 0) {
        return 0;
    }
    n = n == 0 ? REGEX_GROUPS_MAX : n;
    const PCRE2_SIZE *at = pcre2_get_ovector_pointer(re->data);
    for (int i = 0; i < n; i++) {
        bool took_part = at[2 * i] != PCRE2_UNSET && at[2 * i + 1] >= at[2 * i];
        groups[i] =
            took_part ? slice_of(text.p + at[2 * i], at[2 * i + 1] - at[2 * i]) : slice_of(NULL, 0);
    }
    return (unsigned)n;
}
