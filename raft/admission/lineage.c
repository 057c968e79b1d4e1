/* The encoding is: u64 last index | u32 n | n x (u64 first index, u64 term, u64 ID). */
#include "raft/admission/lineage.h"

#include <string.h>

struct entrymap_term lineage_last_term(const struct lineage *lineage)
{
    return lineage->n == 0 ? (struct entrymap_term){0} : lineage->terms[lineage->n - 1];
}

/* Returns the number of terms that start at or before @index. */
static uint32_t lineage_count_until(const struct lineage *lineage, uint64_t index)
{
    uint32_t n = lineage->n;
    while (n > 0 && lineage->terms[n - 1].first > index) {
        n--;
    }
    return n;
}

uint64_t lineage_term_at(const struct lineage *lineage, uint64_t index)
{
    const uint32_t n = index > lineage->last ? 0 : lineage_count_until(lineage, index);
    return n == 0 ? 0 : lineage->terms[n - 1].term;
}

void lineage_end_at(struct lineage *lineage, uint64_t index, uint64_t term)
{
    lineage->n = lineage_count_until(lineage, index);
    lineage->last = index;
    if (lineage_last_term(lineage).term != term) {
        lineage->terms[0] = (struct entrymap_term){index, term, TERM_ID_UNKNOWN};
        lineage->n = 1;
    }
}

static void lineage_append(struct lineage *lineage, struct entrymap_term term)
{
    if (lineage->n == LINEAGE_TERMS_MAX) {
        memmove(lineage->terms, lineage->terms + 1, --lineage->n * sizeof term);
    }
    lineage->terms[lineage->n++] = term;
}

void lineage_resume(struct lineage *base,
                    const struct entrymap *log,
                    struct log_position snapshot,
                    struct log_position applied)
{
    if (applied.index > snapshot.index && entrymap_term(log, applied.index) != applied.term) {
        lineage_end_at(base, applied.index, applied.term);
        return;
    }
    if (entrymap_term(log, snapshot.index) != 0) { /* the file may be missing or outdated */
        lineage_end_at(base, log->first, log->terms[0].term);
        for (size_t i = 1; i < log->n_terms && log->terms[i].first <= snapshot.index; i++) {
            lineage_append(base, log->terms[i]);
        }
    }
    lineage_end_at(base, snapshot.index, snapshot.term);
}

bool lineage_is_in_log(const struct lineage *base, const struct entrymap *log)
{
    return log->first == base->last + 1 ||
           entrymap_term(log, base->last) == lineage_last_term(base).term;
}

bool lineage_update(struct lineage *lineage, const struct lineage *base, const struct entrymap *log)
{
    const bool is_continued = log->next > base->last + 1 && lineage_is_in_log(base, log);
    const struct entrymap_term before = lineage_last_term(lineage);
    struct entrymap_term now = lineage_last_term(base);
    if (is_continued && log->terms[log->n_terms - 1].term > now.term) {
        now = log->terms[log->n_terms - 1];
    }
    const bool has_changed = memcmp(&before, &now, sizeof now) != 0;
    if (has_changed) {
        *lineage = *base;
        for (size_t i = 0; is_continued && i < log->n_terms; i++) {
            if (log->terms[i].term > lineage_last_term(lineage).term) {
                lineage_append(lineage, log->terms[i]);
            }
        }
    }
    lineage->last = is_continued ? log->next - 1 : base->last;
    return has_changed;
}

bool lineage_reuses_term(const struct lineage *a, const struct lineage *b)
{
    uint32_t k = 0;
    for (uint32_t i = 0; i < a->n; i++) {
        const struct entrymap_term *x = &a->terms[i];
        while (k < b->n && b->terms[k].term < x->term) {
            k++;
        }
        if (k == b->n) {
            break;
        }
        const struct entrymap_term *y = &b->terms[k];
        if (x->term != y->term || x->id == TERM_ID_UNKNOWN || y->id == TERM_ID_UNKNOWN) {
            continue;
        }
        /* Survivors that recover together each append the configuration to their own log. */
        if (x->id != y->id || (x->first != y->first && x->id != TERM_ID_CONFIGURATION)) {
            return true;
        }
        /* Raft would take two such entries at one index as proof that the logs before are equal. */
        if (x->first == y->first && i > 0 && k > 0 && x[-1].term != y[-1].term) {
            return true;
        }
    }
    return false;
}

/* Outside of the known range, only the order of the terms can be checked. */
bool lineage_excludes(const struct lineage *lineage, uint64_t end, uint64_t index, uint64_t term)
{
    const uint64_t end_term = lineage_term_at(lineage, end);
    if (term == 0 || end_term == 0) {
        return false;
    }
    if (index > end) {
        return term < end_term;
    }
    if (index < lineage->terms[0].first) {
        return term > lineage->terms[0].term;
    }
    return term != lineage_term_at(lineage, index);
}

void lineage_encode(struct buf *out, const struct lineage *lineage)
{
    buf_put_u64(out, lineage->last);
    buf_put_u32(out, lineage->n);
    for (uint32_t i = 0; i < lineage->n; i++) {
        buf_put_u64(out, lineage->terms[i].first);
        buf_put_u64(out, lineage->terms[i].term);
        buf_put_u64(out, lineage->terms[i].id);
    }
}

bool lineage_decode(struct rd *in, struct lineage *lineage)
{
    const uint64_t last = rd_u64(in);
    const uint32_t n = rd_u32(in);
    struct entrymap_term previous = {0};
    bool is_valid = rd_ok(in) && n <= LINEAGE_TERMS_MAX;
    for (uint32_t i = 0; is_valid && i < n; i++) {
        struct entrymap_term *term = &lineage->terms[i];
        term->first = rd_u64(in);
        term->term = rd_u64(in);
        term->id = rd_u64(in);
        is_valid = rd_ok(in) && term->first > previous.first && term->first <= last &&
                   term->term > previous.term;
        previous = *term;
    }
    lineage->last = is_valid ? last : 0;
    lineage->n = is_valid ? n : 0;
    return is_valid;
}
