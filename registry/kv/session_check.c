/* Checks of type "session" (Consul 1.21): such a check of a node passes while the session that it
 * names lives there, and is critical from the session's end on.
 *
 * A check that turns critical may end other sessions, which other checks name, and so on. That is a
 * queue and not a recursion: its length is bounded by the number of sessions, the stack is not
 * deep. */
#include <string.h>

#include "registry/gc/budget.h"
#include "registry/gc/dead_session.h"
#include "registry/gc/live.h"
#include "registry/kv/kv_private.h"
#include "registry/kv/sessions.h"
#include "registry/query/rows.h"
#include "registry/storage/record_keys.h"

enum {
    MIRRORS_MAX = 16,    /* checks that follow one session; there is one as a rule */
    MIRRORS_LOOKED = 500 /* of one node, when very many sessions end */
};

static const struct slice in_force = {"Session '", 9}; /* id, "' in force" */

static void set_check(struct reg *r, const struct reg_session *s, struct slice id, bool alive)
{
    struct reg_result unused = {.ok = true};
    struct buf output = BUF_INIT;
    struct reg_check c;
    if (!alive && rows_find_check(r, s->node, id, &c) && reg_status_of(c.status) == REG_CRITICAL &&
        c.output.len > 0) {
        return; /* another session of that name has ended, too */
    }
    buf_printf(&output, alive ? "Session '%.*s' in force" : "Session '%.*s' is invalid",
               (int)s->id.len, s->id.p);
    stored_must(buf_ok(&output) ? 0 : E_NOMEM, "output of a check");
    const struct reg_check_status status = {
        .node = s->node,
        .check_id = id,
        .status = alive ? SLICE_LIT("passing") : SLICE_LIT("critical"),
        .output = buf_slice(&output),
    };
    r->hooks->set_check_status(r, &status, &unused);
    buf_fini(&output);
}

/* Tell the checks that name @s. */
static void tell(struct reg *r, const struct reg_session *s, bool alive)
{
    struct buf ids = BUF_INIT;
    if (s->name.len == 0) {
        return; /* no check can name it */
    }
    rows_mirror_ids(r, s->node, s->name, MIRRORS_MAX, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        set_check(r, s, rd_bytes(&it), alive);
    }
    buf_fini(&ids);
}

void sessions_note_range_delete(struct reg *r, struct slice node)
{
    struct buf ids = BUF_INIT;
    struct key prefix;
    struct slice k;
    struct slice v;
    struct slice record;
    struct reg_check c;
    unsigned n = 0;
    session_node_key(&prefix, node, slice_of(NULL, 0));
    struct live l = live_begin(r->tx, T_MIRRORS, key_slice(&prefix));
    for (bool more = live_seek(&l, l.within, &k, &v); more && n < MIRRORS_LOOKED;
         more = live_next(&l, &k, &v), n++) {
        stored_must(tx_get(r->tx, T_CHECKS, v, &record) ? 0 : E_CORRUPT, "index of checks");
        stored_must(reg_check_decode(record, &c), "check");
        if (slice_starts(c.output, in_force) && c.output.len > in_force.len + SESSION_ID_SIZE) {
            buf_put_bytes(&ids, slice_of(c.output.p + in_force.len, SESSION_ID_SIZE));
        }
    }
    live_end(&l);
    stored_must(buf_ok(&ids) ? 0 : E_NOMEM, "list of sessions");
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        struct reg_session s;
        struct range_tombstone unused;
        if (dead_session_find(r->tx, rd_bytes(&it), &s, &unused)) {
            session_ended(r, &s);
        }
    }
    buf_fini(&ids);
}

void session_collected(struct reg *r, const struct reg_session *s, uint64_t index)
{
    struct buf ids = BUF_INIT;
    struct reg_check c;
    if (s->name.len > 0) {
        rows_mirror_ids(r, s->node, s->name, MIRRORS_MAX, &ids);
    }
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        const struct slice id = rd_bytes(&it);
        if (rows_find_check(r, s->node, id, &c) && c.modify_index <= index) {
            set_check(r, s, id, false);
        }
    }
    buf_fini(&ids);
}

void session_began(struct reg *r, const struct reg_session *s)
{
    tell(r, s, true);
}

void session_ended(struct reg *r, const struct reg_session *s)
{
    struct buf record = BUF_INIT;
    reg_session_encode(&record, s);
    buf_put_bytes(&r->kv->ended, buf_slice(&record));
    stored_must(buf_ok(&record) && buf_ok(&r->kv->ended) ? 0 : E_NOMEM, "list of sessions");
    buf_fini(&record);
}

void sessions_settle(struct reg *r)
{
    if (r->kv->ended.len == 0) {
        return;
    }
    while (r->kv->ended.len > 0) { /* a check that is set here may end others */
        struct buf turn = r->kv->ended;
        r->kv->ended = (struct buf)BUF_INIT;
        struct rd it = rd_of(buf_slice(&turn));
        while (rd_left(&it) > 0) {
            struct reg_session one;
            stored_must(reg_session_decode(rd_bytes(&it), &one), "session");
            tell(r, &one, false);
        }
        buf_fini(&turn);
    }
    r->kv->sessions_ended = true;
}
