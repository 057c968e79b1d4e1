/* A round looks each name up, and joins each address that it has: that is answered at once for a
 * server that is connected. The next round begins some time after the last answer.
 *
 *     name ──► addresses ──► joins ──► all answered ──► next name ... ──► since_ms, or 0
 *
 * So a server that appears under a name later, such as a pod that was slower, is noticed. */
#include <assert.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/net/ip.h"
#include "base/net/localhost.h"
#include "raft/net/peers_parts.h"

enum { CENSUS_PAUSE_MS = 500 };

static void census_go_on(struct peers *p);

void census_note_failure(struct census *census)
{
    census->has_failure = true;
    census->since_ms = 0;
}

static void on_asked(void *arg, int status, const char *text)
{
    struct peers *p = arg;
    (void)text; /* the row has it */
    assert(p->census.asked > 0);
    if (status != 0) {
        census_note_failure(&p->census);
    }
    if (--p->census.asked == 0) {
        census_go_on(p);
    }
}

static void census_ask_address(struct peers *p, const char *address)
{
    p->census.asked++;
    refusal_renew(&p->census, address);
    peers_join(p, address, on_asked, p);
}

/* Servers find each other at the addresses that they advertise. A name may have others, too, at
 * which nobody listens: those of the other family, if it has any of ours. */
static int census_family(const struct peers *p, const struct addrinfo *all)
{
    const int ours = strchr(p->self.host, ':') == NULL ? AF_INET : AF_INET6;
    while (all != NULL && all->ai_family != ours) {
        all = all->ai_next;
    }
    return all == NULL ? AF_UNSPEC : ours;
}

/* Ask at each address of the name; @port: of all. */
static void census_ask(struct peers *p, struct addrinfo *all, uint16_t port)
{
    unsigned n = 0;
    const int family = census_family(p, all);
    for (struct addrinfo *a = all; a != NULL; a = a->ai_next) {
        char at[WIRE_ADDRESS];
        if (family != AF_UNSPEC && a->ai_family != family) {
            continue;
        }
        if (n++ == PEERS_MAX) {
            census_note_failure(&p->census); /* nobody can know them all */
            return;
        }
        sockaddr_set_port(a->ai_addr, port);
        link_sockaddr_text(a->ai_addr, at, sizeof at);
        census_ask_address(p, at);
    }
}

static void on_census_resolved(uv_getaddrinfo_t *req, int status, struct addrinfo *all)
{
    struct peers *p = container_of(req, struct peers, census.req);
    struct census *census = &p->census;
    census->resolving = false;
    if (!p->closing) {
        struct address a;
        int rc = address_parse(p, census->names[census->next++], &a);
        if (status != 0 || rc != 0 || all == NULL) {
            refusal_renew_all(census);
            census_note_failure(census);
        } else {
            census_ask(p, all, a.port);
        }
        if (census->asked == 0) {
            census_go_on(p);
        }
    }
    uv_freeaddrinfo(all);
    peers_released(p);
}

static void census_end_round(struct census *census)
{
    uint64_t now_ms = clock_mono_ms();
    if (!census->has_failure && census->since_ms == 0) {
        census->since_ms = now_ms;
    }
    census->round++;
    census->completed_ms = census->began_ms;
    census->next = 0;
    census->sources_asked = false;
    census->has_failure = false;
    census->due_ms = now_ms + CENSUS_PAUSE_MS;
}

/* The next name, or the end of the round. */
static void census_go_on(struct peers *p)
{
    struct census *census = &p->census;
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct address a;
    if (p->closing || census->resolving || census->asked > 0) {
        return;
    }
    if (!census->sources_asked) {
        census->sources_asked = true;
        census->began_ms = clock_mono_ms();
        sources_ask(p, census_ask_address);
        if (census->asked > 0) {
            return;
        }
    }
    if (census->next == census->n) {
        census_end_round(census);
        return;
    }
    if (address_parse(p, census->names[census->next], &a) == 0 &&
        uv_getaddrinfo(p->loop, &census->req, on_census_resolved, localhost_fallback(a.host), NULL,
                       &hints) == 0) {
        census->resolving = true;
        p->pending++;
    } else { /* without memory: the next round tries again */
        census_note_failure(census);
        census_end_round(census);
    }
}

void census_add(struct peers *p, const char *name)
{
    assert(p->census.n < PEERS_MAX);
    (void)snprintf(p->census.names[p->census.n++], WIRE_ADDRESS, "%s", name); /* it fits */
}

uint64_t peers_asked_all(struct peers *p)
{
    assert(owner_is_here(&p->owner));
    struct census *census = &p->census;
    if (!census->resolving && census->asked == 0 && clock_mono_ms() >= census->due_ms) {
        census_go_on(p);
    }
    return census->since_ms;
}

bool peers_asked_since(struct peers *p, uint64_t since_ms)
{
    assert(owner_is_here(&p->owner));
    if (p->census.completed_ms < since_ms || clock_mono_ms() >= p->census.due_ms) {
        census_go_on(p);
    }
    return p->census.completed_ms >= since_ms;
}
