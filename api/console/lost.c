/* One walk through the story of all changes, from now on backwards. An instance and its checks go
 * by the same command, so by changes of one index, in whatever order; so do a node and its own. */
#include "api/console/lost.h"

#include <stdlib.h>

#include "api/explain/deregistered.h"
#include "base/hash.h"
#include "registry/acl/visibility.h"
#include "registry/history/changelog.h"

enum {
    CHANGES_MAX = 5000000, /* that are looked at: some seconds */
    NODES_ROOM = 32 << 20, /* bytes of nodes and of their checks that may be needed */
    SEATS = 4 * 16384      /* for BULK_MAX instances and their nodes; a power of two */
};

/* An instance that was found, or the node of one, whose id is empty. */
struct lost_seat {
    uint64_t id; /* a hash of node and id; 0: free */
    uint64_t index;
    bool is_node;
    bool is_back; /* a node that is among the records */
};

struct lost_walk {
    struct lost *lost;
    struct lost_seat *seats;
    unsigned n;
    /* u64 hash of the instance or node that has it, u64 index, the record: */
    struct buf nodes, checks;
    struct buf services; /* as in struct lost */
    struct buf record;   /* scratch */
};

static uint64_t lost_id(struct slice node, struct slice id)
{
    uint64_t h = HASH64_INIT;
    for (size_t i = 0; i < node.len; i++) {
        h = hash64_step(h, (unsigned char)slice_lower(node.p[i]));
    }
    return hash64_mix(hash64(hash64_step(h, 0), id)) | 1;
}

/* That of the instance, or where it would be. */
static struct lost_seat *lost_seat(const struct lost_walk *w, uint64_t id)
{
    size_t at = id & (SEATS - 1);
    while (w->seats[at].id != 0 && w->seats[at].id != id) {
        at = (at + 1) & (SEATS - 1);
    }
    return &w->seats[at];
}

static void lost_add(struct buf *to, enum reg_txn_kind kind, struct slice record)
{
    buf_put_u8(to, (uint8_t)kind);
    buf_put_bytes(to, record);
}

static void lost_take_service(struct lost_walk *w,
                              struct reg_changelog *story,
                              struct reg_reader *rd,
                              const struct reg_change *c)
{
    const struct reg_service *s = &c->before.service;
    const struct bulk *a = w->lost->act;
    const uint64_t id = lost_id(s->node, s->id);
    struct lost_seat *seat = lost_seat(w, id);
    struct reg_service other;
    if (w->n == BULK_MAX || seat->id != 0 || !slice_ieq(s->name, a->in.service) ||
        !bulk_selects(a, s->node, s->id)) {
        return; /* one that went more than once comes back as it was last */
    }
    reg_changelog_read_after(story);
    if (deregistered_has_moved(rd, s, &other)) {
        return; /* it only moved */
    }
    if (!reg_instance_is_visible(w->lost->as, s->name, s->node)) {
        w->lost->hidden = true;
        return;
    }
    *seat = (struct lost_seat){.id = id, .index = c->index};
    seat = lost_seat(w, lost_id(s->node, slice_of(NULL, 0)));
    *seat = (struct lost_seat){
        .id = lost_id(s->node, slice_of(NULL, 0)), .index = c->index, .is_node = true};
    w->n++;
    buf_reset(&w->record);
    reg_service_encode(&w->record, s);
    lost_add(&w->services, REG_TXN_SERVICE, buf_slice(&w->record));
}

static void lost_keep(struct buf *to, uint64_t of, uint64_t index, const struct buf *record)
{
    buf_put_u64(to, of);
    buf_put_u64(to, index);
    buf_put_bytes(to, buf_slice(record));
}

static void lost_take_node(struct lost_walk *w, const struct reg_change *c)
{
    const struct reg_node *node = &c->before.node;
    if (w->nodes.len > NODES_ROOM || !acl_may(w->lost->as, ACL_NODE, node->name, ACL_READ)) {
        return;
    }
    buf_reset(&w->record);
    reg_node_encode(&w->record, node);
    lost_keep(&w->nodes, lost_id(node->name, slice_of(NULL, 0)), c->index, &w->record);
}

static void lost_take_check(struct lost_walk *w, const struct reg_change *c)
{
    const struct reg_check *check = &c->before.check;
    const struct bulk *a = w->lost->act;
    if (!reg_check_is_visible(w->lost->as, check)) {
        return;
    }
    if ((check->service_id.len == 0 && w->checks.len < NODES_ROOM) ||
        (slice_ieq(check->service_name, a->in.service) &&
         bulk_selects(a, check->node, check->service_id))) {
        buf_reset(&w->record);
        reg_check_encode(&w->record, check);
        lost_keep(&w->checks, lost_id(check->node, check->service_id), c->index, &w->record);
    }
}

/* The nodes without which instances cannot come back, each as it was last. */
static void lost_add_nodes(struct lost_walk *w)
{
    struct rd it = rd_of(buf_slice(&w->nodes));
    for (unsigned n = 0; n < LOST_NODES_MAX && rd_left(&it) > 0;) {
        struct lost_seat *seat = lost_seat(w, rd_u64(&it));
        const uint64_t index = rd_u64(&it);
        const struct slice record = rd_bytes(&it);
        if (seat->id != 0 && !seat->is_back && index >= seat->index) {
            seat->index = index;
            seat->is_back = true;
            n++;
            lost_add(&w->lost->records, REG_TXN_NODE, record);
        }
    }
}

/* Those that did not go before what they are of. */
static void lost_add_checks(struct lost_walk *w)
{
    struct rd it = rd_of(buf_slice(&w->checks));
    while (rd_left(&it) > 0) {
        const uint64_t id = rd_u64(&it);
        const uint64_t index = rd_u64(&it);
        const struct slice record = rd_bytes(&it);
        const struct lost_seat *seat = lost_seat(w, id);
        if (seat->id != 0 && seat->index == index && (seat->is_back || !seat->is_node)) {
            lost_add(&w->lost->records, REG_TXN_CHECK, record);
        }
    }
}

static void lost_walk(struct lost_walk *w, struct reg_reader *rd)
{
    struct reg_change c;
    uint64_t last = 0; /* the index at which all were found */
    struct reg_changelog *story = reg_changelog_backward(rd, UINT64_MAX);
    for (unsigned i = 0; i < CHANGES_MAX && reg_changelog_next(story, &c); i++) {
        if (w->n >= w->lost->act->n_ids) {
            last = last == 0 ? c.index : last;
            if (c.index < last) {
                break;
            }
        }
        if (c.existed && !c.exists && c.kind == REG_KIND_SERVICE) {
            lost_take_service(w, story, rd, &c);
        } else if (c.existed && !c.exists && c.kind == REG_KIND_CHECK) {
            lost_take_check(w, &c);
        } else if (c.existed && !c.exists && c.kind == REG_KIND_NODE) {
            lost_take_node(w, &c);
        }
    }
    reg_changelog_end(story);
}

void lost_find(void *arg)
{
    struct lost *lost = arg;
    struct lost_walk w = {.lost = lost, .seats = calloc(SEATS, sizeof *w.seats)};
    struct reg_reader *rd;
    if (w.seats == NULL || reg_reader_open(lost->store, NULL, NULL, &rd) != 0) {
        free(w.seats);
        lost->records.failed = true;
        return;
    }
    reg_read_begin(rd);
    lost_walk(&w, rd); /* unfiltered: a filter would report a reused ID as a deregistration */
    reg_read_end(rd);
    reg_reader_close(rd);
    lost_add_nodes(&w);
    buf_add_slice(&lost->records, buf_slice(&w.services));
    lost_add_checks(&w);
    lost->records.failed = lost->records.failed || !buf_ok(&w.nodes) || !buf_ok(&w.services) ||
                           !buf_ok(&w.checks) || !buf_ok(&w.record);
    buf_fini(&w.nodes);
    buf_fini(&w.services);
    buf_fini(&w.checks);
    buf_fini(&w.record);
    free(w.seats);
}
