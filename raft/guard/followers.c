#include "raft/guard/followers.h"

#include <assert.h>
#include <stddef.h>

struct follower *followers_find(struct followers *f, uint64_t term, uint64_t id)
{
    for (unsigned i = 0; f->term == term && i < f->n; i++) {
        if (f->at[i].id == id) {
            return &f->at[i];
        }
    }
    return NULL;
}

void followers_heard(struct followers *f,
                     uint64_t term,
                     uint64_t id,
                     uint64_t match,
                     uint64_t now_ms)
{
    if (f->term != term) {
        f->term = term;
        f->n = 0;
    }
    struct follower *x = followers_find(f, term, id);
    if (x == NULL && f->n < FOLLOWERS_MAX) {
        x = &f->at[f->n++];
        *x = (struct follower){.id = id};
    }
    if (x != NULL) {
        x->heard_ms = now_ms;
        x->match = match > x->match ? match : x->match;
    }
}

bool follower_has_lost_entries(struct follower *follower,
                               uint64_t last,
                               bool is_rejection,
                               uint64_t now_ms,
                               uint64_t limit_ms)
{
    if (last >= follower->match) {
        follower->short_ms = 0;
    } else if (is_rejection && follower->short_ms == 0) {
        follower->short_ms = now_ms;
    }
    return follower->short_ms != 0 && now_ms - follower->short_ms >= limit_ms;
}

static uint64_t heard(const struct followers *f, uint64_t term, uint64_t id)
{
    for (unsigned i = 0; f->term == term && i < f->n; i++) {
        if (f->at[i].id == id) {
            return f->at[i].heard_ms;
        }
    }
    return 0;
}

uint64_t followers_majority(const struct followers *f,
                            uint64_t term,
                            uint64_t self,
                            uint64_t now_ms,
                            const uint64_t *voters,
                            unsigned n)
{
    uint64_t times[FOLLOWERS_MAX];
    unsigned count = 0;
    assert(n <= FOLLOWERS_MAX);
    for (unsigned i = 0; i < n; i++) {
        uint64_t at = voters[i] == self ? now_ms : heard(f, term, voters[i]);
        unsigned place = count++;
        for (; place > 0 && times[place - 1] < at; place--) { /* latest first */
            times[place] = times[place - 1];
        }
        times[place] = at;
    }
    return n == 0 ? 0 : times[n / 2];
}
