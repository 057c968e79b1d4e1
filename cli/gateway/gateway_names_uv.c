/* getaddrinfo() cannot be broken off. So each question has memory of its own, which goes when its
 * answer comes, be it in the next call. */
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <uv.h>

#include "base/net/localhost.h"
#include "cli/gateway/gateway_names.h"

enum { PATIENCE_MS = 10000 };

struct question {
    uv_getaddrinfo_t req;
    struct gateway_name *name; /* NULL, as the next: nobody waits any more */
    struct round *round;
    struct question **place; /* in the round's list, to be cleared */
};

/* All questions of one call. */
struct round {
    struct question **asked;
    size_t waiting; /* how many have no answer */
    bool over;      /* patience is */
};

static int address_cmp(const void *a, const void *b)
{
    return strcmp(a, b);
}

static void take_addresses(struct gateway_name *name, const struct addrinfo *found)
{
    for (const struct addrinfo *a = found; a != NULL && name->n < GATEWAY_ADDRESSES_MAX;
         a = a->ai_next) {
        char *to = name->addresses[name->n];
        const int rc = getnameinfo(a->ai_addr, a->ai_addrlen, to, GATEWAY_ADDRESS_SIZE, NULL, 0,
                                   NI_NUMERICHOST);
        name->n += rc == 0 && strchr(to, '%') == NULL ? 1 : 0; /* a zone is no gateway's */
    }
    /* The order changes from answer to answer, which is no news. */
    qsort(name->addresses, name->n, sizeof name->addresses[0], address_cmp);
}

static void on_addresses(uv_getaddrinfo_t *req, int status, struct addrinfo *found)
{
    struct question *q = req->data;
    if (q->name != NULL) {
        take_addresses(q->name, found);
        q->name->known = status == 0 || status == UV_EAI_NONAME || status == UV_EAI_NODATA;
        q->round->waiting--;
        *q->place = NULL;
    }
    uv_freeaddrinfo(found);
    free(q);
}

static void on_patience_ends(uv_timer_t *timer)
{
    struct round *round = timer->data;
    round->over = true;
}

/* A name that cannot be asked for is as one without an answer. */
static void ask_for(uv_loop_t *loop,
                    struct gateway_name *name,
                    struct round *round,
                    struct question **place)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_ADDRCONFIG};
    struct question *q = calloc(1, sizeof *q);
    if (q == NULL) {
        return;
    }
    *q = (struct question){.name = name, .round = round, .place = place};
    q->req.data = q;
    const char *host = localhost_fallback(name->name);
    if (uv_getaddrinfo(loop, &q->req, on_addresses, host, NULL, &hints) != 0) {
        free(q);
        return;
    }
    *place = q;
    round->waiting++;
}

void gateway_look_up_names(struct gateway_name *names, size_t n)
{
    static uv_loop_t loop; /* lives on for late answers */
    static uv_timer_t timer;
    static bool ready;
    struct round round = {.asked = calloc(n + 1, sizeof(struct question *))};
    ready = ready || (uv_loop_init(&loop) == 0 && uv_timer_init(&loop, &timer) == 0);
    if (round.asked == NULL || !ready) {
        free(round.asked);
        return;
    }
    for (size_t i = 0; i < n; i++) {
        ask_for(&loop, &names[i], &round, &round.asked[i]);
    }
    timer.data = &round;
    uv_update_time(&loop);
    (void)uv_timer_start(&timer, on_patience_ends, PATIENCE_MS, 0); /* fails without a callback */
    while (round.waiting > 0 && !round.over) {
        (void)uv_run(&loop, UV_RUN_ONCE); /* says whether there is more */
    }
    (void)uv_timer_stop(&timer); /* never fails */
    for (size_t i = 0; i < n; i++) {
        if (round.asked[i] != NULL) {
            round.asked[i]->name = NULL;
        }
    }
    free(round.asked);
}
