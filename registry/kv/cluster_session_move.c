/* Moves cluster-owned sessions (cluster_session.h) from one server's node to others.
 *
 * A move changes only Node and ModifyIndex. Locks and leases refer to the session ID, so they are
 * not affected. One command moves a limited batch and stores a resume cursor (resume_cursor.h). */
#include "registry/cluster_session.h"
#include "registry/gc/live.h"
#include "registry/gc/resume_cursor.h"
#include "registry/kv/sessions.h"
#include "registry/query/rows.h"
#include "registry/storage/record_keys.h"

enum {
    MOVES_MAX = 512,  /* sessions that one batch moves */
    VISITS_MAX = 2048 /* sessions that one batch examines */
};

static const struct slice none = {NULL, 0};

/* Returns the node of @nodes that rendezvous hashing selects for @id; empty if there is none. */
static struct slice choose_node(struct reg_list nodes, struct slice id)
{
    struct slice best = none;
    uint64_t best_score = 0;
    struct slice node;
    for (struct rd it = reg_list_iter(nodes); reg_list_next(&it, &node);) {
        const uint64_t score = reg_rendezvous(node, id);
        if (best.len == 0 || score > best_score) {
            best = node;
            best_score = score;
        }
    }
    return best;
}

/* Appends the IDs of the next movable sessions of @node to @ids, and advances the resume cursor.
 * Returns true if more sessions follow. */
static bool collect_batch(struct reg *r, struct slice node, struct buf *ids)
{
    struct buf cursor = BUF_INIT;
    struct key prefix;
    struct key start;
    struct slice key;
    struct slice id;
    session_node_key(&prefix, node, none);
    session_node_key(&start, node, resume_cursor_get(r, RESUME_SESSIONS, node, &cursor));

    struct live rows = live_begin(r->tx, T_SESSION_BY_NODE, key_slice(&prefix));
    bool more = live_seek(&rows, key_slice(&start), &key, &id);
    for (unsigned moves = 0, visits = 0; more && moves < MOVES_MAX && visits < VISITS_MAX;
         visits++) {
        struct slice record;
        struct reg_session session;
        stored_must(tx_get(r->tx, T_SESSIONS, id, &record) ? 0 : E_CORRUPT, "index of sessions");
        stored_must(reg_session_decode(record, &session), "session");
        if (reg_session_is_movable(&session)) {
            buf_put_bytes(ids, id);
            moves++;
        }
        more = live_next(&rows, &key, &id);
    }
    buf_reset(&cursor);
    buf_add_slice(&cursor, more ? id : none);
    live_end(&rows);

    stored_must(buf_ok(ids) && buf_ok(&cursor) ? 0 : E_NOMEM, "list of sessions");
    resume_cursor_put(r, RESUME_SESSIONS, node, buf_slice(&cursor));
    buf_fini(&cursor);
    return more;
}

/* Moves the next batch of @from to the nodes @to. Returns true if more sessions follow. */
static bool move_batch(struct reg *r, struct slice from, struct reg_list to)
{
    if (reg_list_count(to) == 0) {
        return false;
    }
    struct buf ids = BUF_INIT;
    const bool more = collect_batch(r, from, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        const struct slice id = rd_bytes(&it);
        (void)session_move(r, id, choose_node(to, id)); /* it has no check that could prevent it */
    }
    buf_fini(&ids);
    return more;
}

/* Moves all movable sessions of @from to the nodes @to. */
static void move_all(struct reg *r, struct slice from, struct reg_list to)
{
    resume_cursor_put(r, RESUME_SESSIONS, from, none);
    while (move_batch(r, from, to)) { /* each batch advances the cursor */
    }
}

/* Finishes a list of nodes. The process exits if memory ran out. */
static struct reg_list finish_nodes(struct reg_list_builder *list)
{
    const struct reg_list nodes = reg_list_end(list);
    stored_must(buf_ok(list->b) ? 0 : E_NOMEM, "list of nodes");
    return nodes;
}

/* Returns a list that contains only @node. It points into @storage. */
static struct reg_list single_node(struct slice node, struct buf *storage)
{
    struct reg_list_builder list;
    reg_list_begin(&list, storage);
    reg_list_add(&list, node);
    return finish_nodes(&list);
}

/* Returns true if the serfHealth check of @node is passing. */
static bool is_alive(struct reg *r, struct slice node)
{
    struct reg_check check;
    return rows_find_check(r, node, SLICE_LIT("serfHealth"), &check) &&
           reg_status_of(check.status) == REG_PASSING;
}

/* Returns the nodes of the live servers other than @except. If none is alive, returns those of the
 * failed servers. The list points into @storage. */
static struct reg_list other_servers(struct reg *r, struct slice except, struct buf *storage)
{
    struct buf servers = BUF_INIT;
    struct reg_list_builder list;
    rows_server_nodes(r, &servers);
    reg_list_begin(&list, storage);
    for (unsigned pass = 0; pass < 2 && list.n == 0; pass++) {
        for (struct rd it = rd_of(buf_slice(&servers)); rd_left(&it) > 0;) {
            const struct slice node = rd_bytes(&it);
            if (!slice_ieq(node, except) && (pass > 0 || is_alive(r, node))) {
                reg_list_add(&list, node);
            }
        }
    }
    buf_fini(&servers);
    return finish_nodes(&list);
}

bool sessions_rehome(struct reg *r, struct slice from, struct reg_list servers)
{
    struct buf storage = BUF_INIT;
    struct reg_list_builder list;
    struct slice name;
    struct reg_node node;
    reg_list_begin(&list, &storage);
    for (struct rd it = reg_list_iter(servers); reg_list_next(&it, &name);) {
        if (!slice_ieq(name, from) && rows_find_node(r, name, &node)) {
            reg_list_add(&list, name);
        }
    }
    const bool more = move_batch(r, from, finish_nodes(&list));
    buf_fini(&storage);
    return more;
}

bool sessions_rename_batch(struct reg *r, struct slice from, struct slice to)
{
    struct buf storage = BUF_INIT;
    const bool more = move_batch(r, from, single_node(to, &storage));
    buf_fini(&storage);
    return more;
}

void sessions_rename(struct reg *r, struct slice from, struct slice to)
{
    struct buf storage = BUF_INIT;
    move_all(r, from, single_node(to, &storage));
    buf_fini(&storage);
}

void sessions_evacuate(struct reg *r, struct slice node)
{
    struct buf storage = BUF_INIT;
    if (rows_node_is_server(r, node)) {
        move_all(r, node, other_servers(r, node, &storage));
    }
    buf_fini(&storage);
}

struct slice session_initial_node(struct reg *r, const struct reg_session *s, struct buf *storage)
{
    struct reg_node node;
    if (!reg_session_is_movable(s) || rows_find_node(r, s->node, &node)) {
        return s->node;
    }
    const struct slice other = choose_node(other_servers(r, s->node, storage), s->id);
    return other.len > 0 ? other : s->node;
}
