/* Decides whether an instance may move. owned_move.c moves the rows. */
#include "registry/catalog/move.h"

#include "registry/catalog/owned_move.h"
#include "registry/catalog/write/rows.h"
#include "registry/codec.h"
#include "registry/gc/live.h"
#include "registry/kv/sessions.h"

/* An instance whose sessions need more lookups than this stays on its server. */
enum { SESSION_LOOKUPS_MAX = 8192 };

struct move_plan {
    struct reg *r;
    const struct reg_move *move;
    unsigned n_lookups;
};

COMMAND_CODEC(reg_move,
              reg_command_move,
              REG_CMD_MOVE,
              BYTES(from),
              BYTES(to),
              BYTES(service_id),
              CHECK(m->from.len > 0 && m->to.len > 0 && m->service_id.len > 0));

static bool check_is_up(struct reg *r, struct slice node, struct slice check_id)
{
    struct reg_check check;
    return rows_find_check(r, node, check_id, &check) &&
           reg_status_of(check.status) != REG_CRITICAL;
}

/* Returns true if the new server will have each check in @ids. Only every @stride-th entry of the
 * list is a check ID. */
static bool checks_will_exist(struct move_plan *plan, struct reg_list ids, unsigned stride)
{
    const struct reg_move *move = plan->move;
    struct rd it = reg_list_iter(ids);
    struct slice id;
    for (unsigned i = 0; reg_list_next(&it, &id); i++) {
        struct reg_check check;
        if (i % stride != 0) {
            continue;
        }
        const bool moves = rows_find_check(plan->r, move->from, id, &check) &&
                           slice_eq(check.service_id, move->service_id);
        if (++plan->n_lookups > SESSION_LOOKUPS_MAX ||
            (!moves && !check_is_up(plan->r, move->to, id))) {
            return false;
        }
    }
    return true;
}

/* Returns true if every session that is bound to the check can move with it. */
static bool sessions_can_follow(struct move_plan *plan, struct slice check_id)
{
    struct key prefix;
    key_reset(&prefix);
    key_name(&prefix, plan->move->from);
    key_id(&prefix, check_id);
    key_separator(&prefix);
    struct buf record = BUF_INIT;
    struct live rows = live_begin(plan->r->tx, T_SESSION_BY_CHECK, key_slice(&prefix));
    struct slice key;
    struct slice id;
    bool can = true;
    for (bool found = live_seek(&rows, rows.within, &key, &id); found && can;
         found = live_next(&rows, &key, &id)) {
        struct reg_session session;
        buf_reset(&record);
        can = !session_keep(plan->r, id, &record, &session) ||
              (checks_will_exist(plan, session.node_checks, 1) &&
               checks_will_exist(plan, session.service_checks, 2));
    }
    live_end(&rows);
    buf_fini(&record);
    return can;
}

/* Returns the reason why the instance must stay, or NULL if it may move. */
static const char *move_obstacle(struct reg *r, const struct reg_move *move)
{
    struct reg_service service;
    if (!rows_node_is_server(r, move->to) || !check_is_up(r, move->to, SLICE_LIT("serfHealth"))) {
        return "the new server is not alive";
    }
    if (rows_find_service(r, move->to, move->service_id, &service)) {
        return "its ID is in use on the new server";
    }
    struct move_plan plan = {.r = r, .move = move};
    struct buf ids = BUF_INIT;
    const char *obstacle = NULL;
    rows_instance_check_ids(r, move->from, move->service_id, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); obstacle == NULL && rd_left(&it) > 0;) {
        const struct slice id = rd_bytes(&it);
        struct reg_check check;
        if (rows_find_check(r, move->to, id, &check)) {
            obstacle = "one of its check IDs is in use on the new server";
        } else if (!sessions_can_follow(&plan, id)) {
            obstacle = "a session is also bound to a check that would not move";
        }
    }
    buf_fini(&ids);
    return obstacle;
}

void apply_move(struct reg *r, const struct reg_move *move, struct reg_result *out)
{
    struct buf record = BUF_INIT;
    struct reg_service service;
    const int id_len = (int)move->service_id.len;
    if (!rows_keep_service(r, move->from, move->service_id, &record, &service) ||
        service.origin != REG_ORIGIN_CLUSTER) {
        result_fail(out, E_NOTFOUND, "Unknown service ID \"%.*s\"", id_len, move->service_id.p);
    } else {
        const char *obstacle = move_obstacle(r, move);
        if (obstacle == NULL) {
            owned_take(r, move->to, &service);
        } else {
            result_fail(out, E_BUSY, "Cannot move \"%.*s\": %s", id_len, move->service_id.p,
                        obstacle);
        }
    }
    buf_fini(&record);
}
