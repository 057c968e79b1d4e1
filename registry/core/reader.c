/* An inbox holds up to INBOX_MAX change sets. A reader that does not look for longer than that is
 * told once that everything may have changed: it loses its cache, never a change. An idle reader is
 * therefore woken when its inbox is half full. */
#include "registry/core/reader.h"

#include <sys/param.h>

#include <assert.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/log/log.h"
#include "registry/core/history_read.h"
#include "registry/core/reader_state.h"
#include "registry/recent_log.h"

enum { INBOX_MAX = 512 };

int reg_reader_open(struct reg *r, void (*wake)(void *), void *wake_arg, struct reg_reader **out)
{
    struct reg_reader *rd = calloc(1, sizeof *rd);
    if (rd == NULL) {
        return E_NOMEM;
    }
    rd->inbox = calloc(INBOX_MAX, sizeof(struct reg_changes *));
    rd->watch = reg_watch_new();
    rd->tx = reg_read_tx_new(r);
    if (rd->inbox == NULL || rd->watch == NULL || rd->tx == NULL) {
        int rc = rd->inbox == NULL || rd->watch == NULL ? E_NOMEM : E_FULL;
        tx_read_free(rd->tx);
        reg_watch_free(rd->watch);
        free(rd->inbox);
        free(rd);
        return rc;
    }
    rd->reg = r;
    rd->wake = wake;
    rd->wake_arg = wake_arg;
    pthread_mutex_init(&rd->lock, NULL);
    pthread_mutex_lock(&r->readers_lock);
    list_push(&r->readers, &rd->link);
    rd->seen = atomic_load(&r->published);
    pthread_mutex_unlock(&r->readers_lock);
    *out = rd;
    return 0;
}

void reg_reader_close(struct reg_reader *rd)
{
    if (rd == NULL) {
        return;
    }
    assert(!reader_reads(rd));
    rd->reg->hooks->on_reader_close(rd);
    pthread_mutex_lock(&rd->reg->readers_lock);
    list_remove(&rd->link);
    pthread_mutex_unlock(&rd->reg->readers_lock);
    for (unsigned i = 0; i < rd->n_inbox; i++) {
        reg_changes_unref(rd->inbox[i]);
    }
    pthread_mutex_destroy(&rd->lock);
    for (unsigned i = 0; i < READER_RIGHTS; i++) {
        acl_free(rd->rights[i].acl);
    }
    tx_read_free(rd->tx);
    reg_watch_free(rd->watch);
    free(rd->inbox);
    free(rd);
}

struct reg_watch *reg_reader_watch(struct reg_reader *rd)
{
    return rd->watch;
}

static void deliver(struct reg_reader *rd, struct reg_changes *c)
{
    pthread_mutex_lock(&rd->lock);
    if (rd->n_inbox < INBOX_MAX) {
        atomic_fetch_add(&c->refs, 1);
        rd->inbox[rd->n_inbox++] = c;
    } else {
        rd->overflow = true;
    }
    rd->inbox_index = c->index;
    const bool is_half_full = rd->n_inbox == INBOX_MAX / 2;
    pthread_mutex_unlock(&rd->lock);
    if (is_half_full && rd->wake != NULL) {
        rd->wake(rd->wake_arg);
    }
}

void readers_announce(struct reg *r, struct reg_changes *c)
{
    const uint64_t *wide = r->state.wide;
    const uint64_t acls =
        MAX(wide[REG_W_ACL_TOKENS], MAX(wide[REG_W_ACL_POLICIES], wide[REG_W_ACL_ROLES]));
    if (c->all || acls > atomic_load(&r->published_acls)) {
        atomic_store(&r->published_acls, c->index);
    }
    pthread_mutex_lock(&r->readers_lock);
    for (struct list *l = r->readers.next; l != &r->readers; l = l->next) {
        deliver(container_of(l, struct reg_reader, link), c);
    }
    atomic_store(&r->published, c->index);
    for (struct list *l = r->readers.next; l != &r->readers; l = l->next) {
        struct reg_reader *rd = container_of(l, struct reg_reader, link);
        if (rd->wake != NULL && reg_watch_wants(rd->watch, c)) {
            rd->wake(rd->wake_arg);
        }
    }
    pthread_mutex_unlock(&r->readers_lock);
}

/* The tables may have been replaced. Comparing the pointers is enough: our reference keeps the old
 * ones, and so their address, in use. */
static void move_over(struct reg_reader *rd)
{
    if (tx_is_of(rd->tx, rd->reg->tables)) {
        return;
    }
    struct tx *tx = reg_read_tx_new(rd->reg);
    if (tx == NULL) {
        log_fatal("registry", "No reader slot or memory is left for the new state, exiting");
    }
    tx_read_free(rd->tx);
    rd->tx = tx;
}

/* Who reads meanwhile moves in reg_read_end(). */
void readers_move(struct reg *r)
{
    pthread_mutex_lock(&r->readers_lock);
    for (struct list *l = r->readers.next; l != &r->readers; l = l->next) {
        struct reg_reader *rd = container_of(l, struct reg_reader, link);
        int idle = READER_IDLE;
        if (atomic_compare_exchange_strong(&rd->use, &idle, READER_MOVES)) {
            move_over(rd);
            atomic_store(&rd->use, READER_IDLE);
        }
    }
    pthread_mutex_unlock(&r->readers_lock);
}

/* From now on readers_move() leaves it alone. */
static void reader_take(struct reg_reader *rd)
{
    int idle = READER_IDLE;
    while (!atomic_compare_exchange_weak(&rd->use, &idle, READER_READS)) {
        assert(idle != READER_READS);
        idle = READER_IDLE;
        (void)sched_yield(); /* never fails */
    }
}

void reg_reader_sync(struct reg_reader *rd)
{
    assert(!reader_reads(rd));
    struct reg_changes *batch[64];
    bool more = true;
    while (more) {
        pthread_mutex_lock(&rd->lock);
        bool overflow = rd->overflow;
        unsigned n = rd->n_inbox;
        unsigned take = n < 64 ? n : 64;
        for (unsigned i = 0; i < take; i++) {
            batch[i] = rd->inbox[i];
        }
        for (unsigned i = take; i < n; i++) {
            rd->inbox[i - take] = rd->inbox[i];
        }
        rd->n_inbox = n - take;
        more = rd->n_inbox > 0;
        uint64_t upto = rd->inbox_index;
        if (!more) {
            rd->overflow = false;
        }
        pthread_mutex_unlock(&rd->lock);
        for (unsigned i = 0; i < take; i++) {
            rd->seen = batch[i]->index;
            reg_watch_fire(rd->watch, batch[i]);
            reg_changes_unref(batch[i]);
        }
        if (!more && overflow) {
            const struct reg_changes everything = {.all = true};
            rd->seen = upto;
            reg_watch_fire(rd->watch, &everything);
        }
    }
}

uint8_t reg_reader_feature_version(const struct reg_reader *rd)
{
    return reg_feature_version(rd->reg);
}

uint64_t reg_reader_seen(const struct reg_reader *rd)
{
    return rd->seen;
}

void reg_read_begin(struct reg_reader *rd)
{
    /* The position is read first, so that the transaction sees at least the writes before it. */
    rd->change_position = recent_log_committed(rd->reg->recent_instances);
    reader_take(rd);
    move_over(rd);
    rd->rows_left = UINT64_MAX;
    rd->cut = false;
    rd->as = NULL;
    rd->hid = false;
    rd->selects = NULL;
    tx_read_begin(rd->tx);
    struct slice v;
    if (tx_get(rd->tx, T_META, state_key, &v)) {
        stored_must(state_decode(v, &rd->state), "state row");
    } else {
        rd->state = (struct state){.index = 1};
    }
    tx_set_lag(rd->tx, state_lags(&rd->state));
    if (rd->stays_at != 0) {
        (void)reg_read_at(rd, rd->stays_at); /* or what is */
    }
}

void reg_read_end(struct reg_reader *rd)
{
    assert(reader_reads(rd));
    tx_read_end(rd->tx);
    move_over(rd);
    const struct tables *at = tx_tables(rd->tx);
    atomic_store(&rd->use, READER_IDLE);
    if (at != rd->reg->tables) { /* readers_move() came between the two */
        reader_take(rd);
        move_over(rd);
        atomic_store(&rd->use, READER_IDLE);
    }
}

const struct acl *reg_read_as(struct reg_reader *rd, const struct acl *as)
{
    const struct acl *before = rd->as;
    rd->as = as;
    return before;
}

bool reg_read_hid(const struct reg_reader *rd)
{
    return rd->hid;
}

void reg_read_hide(struct reg_reader *rd)
{
    rd->hid = true;
}

void reg_read_bound(struct reg_reader *rd, uint64_t rows)
{
    assert(reader_reads(rd));
    rd->rows_left = rows;
}

bool reader_count_row(struct reg_reader *rd)
{
    rd->cut = rd->cut || rd->rows_left == 0;
    rd->rows_left -= rd->cut ? 0 : 1;
    return !rd->cut;
}

bool reg_read_cut(const struct reg_reader *rd)
{
    return rd->cut;
}

uint64_t reg_restored_index(struct reg_reader *rd)
{
    struct slice v;
    if (!tx_get(rd->tx, T_META, restored_key, &v)) {
        return 0;
    }
    struct rd r = rd_of(v);
    return rd_u64(&r);
}
