/* The queue is a binary heap by time, then by order of planning. An event of a server that sleeps
 * goes back to the moment of its waking; as the order of planning decides there, a connection's
 * packets stay in order. */
#include "tests/sim/sim.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct world w;

static struct {
    struct event **at;
    size_t n;
    size_t cap;
    uint64_t seq;
} events;

void *must(void *p)
{
    if (p == NULL) {
        (void)fprintf(stderr, "out of memory\n");
        _exit(1);
    }
    return p;
}

static bool earlier(const struct event *a, const struct event *b)
{
    return a->at != b->at ? a->at < b->at : a->seq < b->seq;
}

static void push(struct event *e)
{
    if (events.n == events.cap) {
        events.cap = events.cap == 0 ? 256 : 2 * events.cap;
        events.at = must(realloc(events.at, events.cap * sizeof events.at[0]));
    }
    size_t i = events.n++;
    for (; i > 0 && earlier(e, events.at[(i - 1) / 2]); i = (i - 1) / 2) {
        events.at[i] = events.at[(i - 1) / 2];
    }
    events.at[i] = e;
}

static struct event *pop(void)
{
    struct event *first = events.at[0];
    struct event *last = events.at[--events.n];
    size_t i = 0;
    for (size_t child = 1; child < events.n; child = 2 * i + 1) {
        if (child + 1 < events.n && earlier(events.at[child + 1], events.at[child])) {
            child++;
        }
        if (!earlier(events.at[child], last)) {
            break;
        }
        events.at[i] = events.at[child];
        i = child;
    }
    events.at[i] = last;
    return first;
}

void plan(struct event *e,
          struct server *s,
          uint64_t delay,
          void (*run)(struct event *e, bool alive))
{
    e->at = w.now + delay;
    e->seq = events.seq++;
    e->server = s;
    e->life = s == NULL ? 0 : s->life;
    e->run = run;
    push(e);
}

bool world_step(uint64_t until)
{
    if (events.n == 0 || events.at[0]->at > until) {
        w.now = until;
        return false;
    }
    struct event *e = pop();
    w.now = e->at;
    struct server *s = e->server;
    if (s == NULL) {
        e->run(e, true);
    } else if (!s->up || s->life != e->life) {
        e->run(e, false);
    } else if (s->asleep_until > w.now) {
        e->at = s->asleep_until;
        push(e);
    } else {
        server_run(s, e);
    }
    return true;
}

void world_run(uint64_t duration)
{
    for (const uint64_t until = w.now + duration; world_step(until);) {
    }
}

void world_init(uint64_t seed, bool tracing, unsigned without_rules)
{
    memset(&w, 0, sizeof w);
    w.seed = seed;
    w.trace = tracing;
    w.without = without_rules;
    rng_seed(&w.rng, seed * UINT64_C(0x9e3779b97f4a7c15) + 1);
    w.now = 10 * SECOND;
}

uint64_t below(uint64_t n)
{
    return rng_below(&w.rng, n);
}

uint64_t between(uint64_t from, uint64_t to)
{
    return from + below(to - from + 1);
}

bool chance(unsigned percent)
{
    return below(100) < percent;
}

bool one_in(unsigned n)
{
    return below(n) == 0;
}

bool without(enum rule r)
{
    return (w.without & (1u << r)) != 0;
}

bool fault(enum fault f)
{
    return !w.healing && (w.faults & (1u << f)) != 0;
}

static void head(const struct server *s)
{
    printf("%10.6f ", (double)w.now / 1e6);
    if (s != NULL) {
        printf("s%llu ", s->id);
    }
}

void trace(const struct server *s, const char *fmt, ...)
{
    if (!w.trace) {
        return;
    }
    va_list ap;
    va_start(ap, fmt);
    head(s);
    (void)vprintf(fmt, ap);
    (void)putchar('\n');
    va_end(ap);
}

void violated(const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    printf("seed %" PRIu64 ": ", w.seed);
    head(w.running);
    (void)vprintf(fmt, ap);
    (void)putchar('\n');
    va_end(ap);
    (void)fflush(stdout);
    _exit(SIM_VIOLATED);
}
