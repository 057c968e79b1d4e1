/* Deadlines of connections: a wheel of one-second slots. One that moves back only changes a number;
 * the wheel finds out when it looks. */
#include "api/http/conn/conn_uv.h"

enum {
    AGAIN_S = 5, /* for one that is still there after its time */
    STOP_S = 3   /* how long a stopping loop waits for a client */
};

static void wheel_put(struct conn *c, uint64_t at_s)
{
    uint64_t least = c->loop->tick_s + 1;
    uint64_t most = c->loop->tick_s + LOOP_WHEEL_SIZE - 1;
    c->wheel_s = (uint32_t)(at_s < least ? least : at_s > most ? most : at_s);
    list_remove(&c->wheel_link);
    list_push(&c->loop->wheel[c->wheel_s % LOOP_WHEEL_SIZE], &c->wheel_link);
}

void conn_wait(struct conn *c, uint64_t after_s)
{
    c->deadline_s = (uint32_t)(uv_now(c->loop->uv) / 1000 + after_s);
    if (c->deadline_s < c->wheel_s) {
        wheel_put(c, c->deadline_s);
    }
}

/* A request that arrives after conn_stop() can still begin an endless response, or wait for a slow
 * client. Only a request that is being executed may delay the stop further. h2_expire() applies
 * the same rule to streams. */
static void conn_close_late(struct api_loop *a)
{
    for (struct list *l = a->conns.next, *next; l != &a->conns; l = next) {
        struct conn *c = container_of(l, struct conn, link);
        next = l->next;
        if (c->h2 == NULL && (c->state != CONN_BUSY || c->streaming)) {
            conn_close(c);
        }
    }
}

void conn_tick(struct api_loop *a, uint64_t upto_s)
{
    while (a->tick_s < upto_s) {
        struct list due;
        struct list *l;
        a->tick_s++;
        list_init(&due);
        list_splice(&due, &a->wheel[a->tick_s % LOOP_WHEEL_SIZE]);
        while ((l = list_pop(&due)) != NULL) {
            struct conn *c = container_of(l, struct conn, wheel_link);
            if (c->deadline_s > a->tick_s) {
                wheel_put(c, c->deadline_s);
            } else {
                wheel_put(c, a->tick_s + AGAIN_S);
                conn_overdue(c);
            }
        }
    }
    if (a->stopping && a->tick_s >= a->stop_s + STOP_S) {
        conn_close_late(a);
    }
}
