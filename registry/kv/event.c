/* Row of T_EVENTS: the registry index at which it was fired, big endian, so that the oldest comes
 * first. One more than is kept never stays: each apply removes what is too much. */
#include "registry/kv/event.h"

#include "registry/codec.h"
#include "registry/core/history_read.h"
#include "registry/core/index.h"
#include "registry/core/reader_state.h"
#include "registry/query/scan.h"
#include "registry/query/visibility.h"

static const struct slice none = {NULL, 0};

CODEC(reg_event,
      E_CORRUPT,
      REJECT_TRAILING,
      VERSION(1),
      BYTES(id),
      BYTES(name),
      BYTES(payload),
      BYTES(node_filter),
      BYTES(service_filter),
      BYTES(tag_filter),
      U64(ltime));

void reg_command_event(struct buf *b, const struct reg_event *e)
{
    const size_t at = reg_command_begin(b, REG_CMD_EVENT);
    reg_event_encode(b, e);
    reg_command_end(b, at);
}

/* Remove the oldest events until @room more fit. */
static void make_room(struct reg *r, uint64_t room)
{
    while (tx_count(r->tx, T_EVENTS) + room > REG_EVENTS_MAX) {
        struct slice k;
        struct slice v;
        char oldest[8];
        void *c = tx_cursor(r->tx, T_EVENTS);
        bool any = tx_seek(c, none, &k, &v);
        tx_cursor_free(c);
        stored_must(any && k.len == sizeof oldest ? 0 : E_CORRUPT, "event");
        memcpy(oldest, k.p, sizeof oldest);
        (void)tx_del(r->tx, T_EVENTS, slice_of(oldest, sizeof oldest));
    }
}

void apply_event(struct reg *r, const struct reg_event *c, struct reg_result *out)
{
    (void)out; /* an event is never refused */
    struct reg_event e = *c;
    char key[8];
    for (int i = 0; i < 8; i++) {
        key[i] = (char)(r->state.index >> (56 - 8 * i));
    }
    make_room(r, 1);
    e.ltime = r->state.index;
    buf_reset(&r->scratch);
    reg_event_encode(&r->scratch, &e);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "record");
    tx_put(r->tx, T_EVENTS, slice_of(key, sizeof key), buf_slice(&r->scratch));
    index_bump(r, REG_W_EVENTS, none);
}

void reg_events(struct reg_reader *rd, struct reg_iter *it)
{
    scan_begin(rd, it, T_EVENTS, NULL, 0);
}

bool reg_events_next(struct reg_iter *it, struct reg_event *out)
{
    struct slice v;
    while (scan_next(it, &v)) {
        stored_must(reg_event_decode(v, out), "event");
        if (shows(it->rd, ACL_EVENT, out->name)) {
            return true;
        }
    }
    return false;
}

struct instance_search {
    struct reg_reader *rd;
    uint64_t before;
    struct slice node;
    bool (*matches)(void *arg, const struct reg_service *instance);
    void *arg;
    bool found;
};

static void instance_search_run(void *arg)
{
    struct instance_search *search = arg;
    struct reg_iter it;
    struct reg_service s;
    reg_node_services(search->rd, &it, search->node);
    while (!search->found && reg_instances_next_on_any_node(&it, &s)) {
        search->found = reg_origin_is_agent(s.origin) && s.create_index < search->before &&
                        search->matches(search->arg, &s);
    }
    reg_iter_end(&it);
}

bool reg_event_any_instance(struct reg_reader *rd,
                            const struct reg_event *e,
                            struct slice node,
                            bool (*matches)(void *arg, const struct reg_service *instance),
                            void *arg)
{
    struct instance_search search = {rd, e->ltime, node, matches, arg, .found = false};
    reg_read_earlier(rd, e->ltime, instance_search_run, &search);
    return search.found;
}
