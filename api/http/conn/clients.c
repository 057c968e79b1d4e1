/* A hash table with chains, doubled when there are as many addresses as chains. Networks are in it
 * as addresses for multicast, from which nobody can call (RFC 4291, 2.7). */
#include "api/http/conn/clients.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/rand.h"

enum { CHAINS_MIN = 64, NETWORK = 8 /* bytes */ };

struct client {
    struct client *next;    /* in its chain */
    struct client *network; /* itself, if it has IPv4 */
    unsigned n;             /* connections, above 0 */
    atomic_uint n_waiting;  /* of them */
    atomic_uint n_streams;  /* of all connections of an address with IPv4, or of a network */
    unsigned char address[ACCESS_ADDRESS];
};

struct clients {
    pthread_mutex_t lock;
    uint64_t seed; /* of the hashes: clients choose their addresses */
    unsigned max;
    unsigned busy_max; /* 0: none */
    size_t n;          /* addresses */
    size_t n_chains;   /* a power of two */
    struct client **chains;
};

struct clients *clients_new(unsigned max)
{
    assert(max > 0);
    struct clients *c = calloc(1, sizeof *c);
    struct client **chains = calloc(CHAINS_MIN, sizeof(struct client *));
    if (c == NULL || chains == NULL || pthread_mutex_init(&c->lock, NULL) != 0) {
        free(chains);
        free(c);
        return NULL;
    }
    rand_bytes(&c->seed, sizeof c->seed);
    c->max = max;
    c->n_chains = CHAINS_MIN;
    c->chains = chains;
    return c;
}

void clients_free(struct clients *c)
{
    if (c == NULL) {
        return;
    }
    assert(c->n == 0);
    (void)pthread_mutex_destroy(&c->lock); /* nobody is left to hold it */
    free(c->chains);
    free(c);
}

void clients_allow(struct clients *c, unsigned busy_max)
{
    (void)pthread_mutex_lock(&c->lock);
    c->busy_max = busy_max;
    (void)pthread_mutex_unlock(&c->lock);
}

/* Where the entry of @address is, or would be. */
static struct client **place_of(struct clients *c, const unsigned char *address)
{
    uint64_t hash = hash64(c->seed, slice_of((const char *)address, ACCESS_ADDRESS));
    struct client **at = &c->chains[hash & (c->n_chains - 1)];
    while (*at != NULL && memcmp((*at)->address, address, ACCESS_ADDRESS) != 0) {
        at = &(*at)->next;
    }
    return at;
}

/* Without memory the chains grow longer. */
static void grow(struct clients *c)
{
    struct client **old = c->chains;
    const size_t n_old = c->n_chains;
    struct client **chains = c->n < n_old ? NULL : calloc(2 * n_old, sizeof(struct client *));
    if (chains == NULL) {
        return;
    }
    c->chains = chains;
    c->n_chains = 2 * n_old;
    for (size_t i = 0; i < n_old; i++) {
        while (old[i] != NULL) {
            struct client *one = old[i];
            old[i] = one->next;
            one->next = NULL;
            *place_of(c, one->address) = one;
        }
    }
    free(old);
}

/* One more for @address. NULL without memory. */
static struct client *take(struct clients *c, const unsigned char *address)
{
    struct client **at = place_of(c, address);
    struct client *one = *at != NULL ? *at : calloc(1, sizeof *one);
    if (one != NULL && one->n++ == 0) {
        memcpy(one->address, address, ACCESS_ADDRESS);
        *at = one;
        c->n++;
        grow(c);
    }
    return one;
}

static void release(struct clients *c, struct client *one)
{
    assert(one->n > 0);
    if (--one->n == 0) {
        *place_of(c, one->address) = one->next;
        free(one);
        c->n--;
    }
}

static struct client *take_network(struct clients *c, const unsigned char *address)
{
    unsigned char network[ACCESS_ADDRESS] = {0xff};
    memcpy(network + 1, address, NETWORK);
    return take(c, network);
}

static void leave(struct clients *c, struct client *one)
{
    if (one->network != one) {
        release(c, one->network);
    }
    release(c, one);
}

struct client *clients_enter(struct clients *c, const unsigned char address[ACCESS_ADDRESS])
{
    (void)pthread_mutex_lock(&c->lock);
    struct client *one = take(c, address);
    struct client *network = one == NULL             ? NULL
                             : access_is_v4(address) ? one
                                                     : take_network(c, address);
    if (one != NULL && network == NULL) {
        release(c, one);
        one = NULL;
    } else if (one != NULL) {
        if (one->n == 1) {
            one->network = network; /* from now on others read it without the lock */
        }
        const unsigned busy = one->n - atomic_load(&one->n_waiting);
        if (network->n > c->max || (c->busy_max != 0 && busy > c->busy_max)) {
            leave(c, one);
            one = NULL;
        }
    }
    (void)pthread_mutex_unlock(&c->lock);
    return one;
}

bool client_stream_begins(const struct clients *c, struct client *one)
{
    if (atomic_fetch_add(&one->network->n_streams, 1) < c->max) {
        return true;
    }
    client_stream_ends(one);
    return false;
}

void client_stream_ends(struct client *one)
{
    const unsigned before = atomic_fetch_sub(&one->network->n_streams, 1);
    assert(before > 0);
    (void)before;
}

void client_waits(struct client *one, bool waits)
{
    const unsigned before = atomic_fetch_add(&one->n_waiting, waits ? 1 : (unsigned)-1);
    assert(waits || before > 0);
    (void)before;
}

void clients_leave(struct clients *c, struct client *one)
{
    (void)pthread_mutex_lock(&c->lock);
    leave(c, one);
    (void)pthread_mutex_unlock(&c->lock);
}
