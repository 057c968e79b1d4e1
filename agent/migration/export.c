/* Writes the changes of Rollcall's members to Consul's catalog.
 *
 * A node or an instance is sent with its checks in one catalog registration, because Consul's
 * transactions drop some fields of an instance. Changed checks and removals, which are far more
 * frequent, are collected in transactions. Those are sent later than the registrations before them.
 *
 * One change never blocks another. A rejected transaction is split until the rejected operation is
 * alone. A node that still differs after a few passes is reported, and is then written only rarely
 * until it changes in Rollcall. */
#include "agent/migration/migrator_private.h"
#include "api/migration/consul_request.h"
#include "base/clock.h"
#include "base/hash.h"

enum {
    TXN_OPERATIONS_MAX = 64,
    TXN_SIZE = 128 * 1024,
    ATTEMPTS_MAX = 3,
    RETRY_PASSES = 20 /* between further attempts */
};

struct node_export {
    struct export_pass *x;
    const struct node_content *have;
    bool only_counts; /* nothing is written */
    bool is_delayed;  /* a registration waits for a later pass */
    unsigned n_changes;
    struct slice first_id; /* of the first instance that differs */
};

static int export_register(struct mirror_pass *pass,
                           const struct reg_register *change,
                           struct errmsg *e)
{
    struct buf body = BUF_INIT;
    struct json j = json_to(&body);
    consul_request_register(&j, change);
    const int rc = consul_api_put(pass->migrator, "/v1/catalog/register", &body, e);
    buf_fini(&body);
    return rc;
}

/* Notes the error @rc of a write. Only a rejected record lets the writes of this pass continue. */
static void export_note_error(struct export_pass *x, int rc, const struct errmsg *e)
{
    x->pass->migrator->mirror.export.has_written = true;
    if (rc == 0) {
        return;
    }
    x->pass->differences++;
    x->is_stopped = x->is_stopped || rc != E_INVAL;
    if (rc != E_BUSY && x->error.text[0] == '\0') { /* a rate limit only delays the write */
        x->error = *e;
    }
}

/* ---- transactions ---- */

/* Sends the next @count of @operations, and advances past them. The depth of the recursion is the
 * logarithm of TXN_OPERATIONS_MAX. */
static void export_send(struct export_pass *x, struct rd *operations, unsigned count)
{
    struct rd again = *operations;
    struct buf body = BUF_INIT;
    struct errmsg e = {""};
    for (unsigned i = 0; i < count; i++) {
        buf_add_char(&body, i == 0 ? '[' : ',');
        buf_add_slice(&body, rd_bytes(operations));
    }
    buf_add_char(&body, ']');
    const int rc = x->is_stopped ? E_BUSY : consul_api_put(x->pass->migrator, "/v1/txn", &body, &e);
    buf_fini(&body);
    if (rc == E_INVAL && count > 1) {
        export_send(x, &again, count / 2);
        export_send(x, &again, count - count / 2);
    } else {
        err_prefix(&e, "cannot export a change");
        export_note_error(x, rc, &e);
    }
}

static void export_flush(struct export_pass *x)
{
    struct rd operations = rd_of(buf_slice(&x->operations));
    if (!buf_ok(&x->operations)) {
        export_note_error(x, E_NOMEM, &(struct errmsg){"cannot export a change: out of memory"});
    } else if (x->n_operations > 0) {
        export_send(x, &operations, x->n_operations);
    }
    buf_fini(&x->operations);
    x->n_operations = 0;
}

static void export_queue(struct export_pass *x, const struct consul_operation *operation)
{
    struct buf text = BUF_INIT;
    consul_request_operation(&(struct json){.b = &text}, operation);
    buf_put_bytes(&x->operations, buf_slice(&text));
    x->operations.failed = x->operations.failed || !buf_ok(&text);
    buf_fini(&text);
    if (++x->n_operations == TXN_OPERATIONS_MAX || x->operations.len >= TXN_SIZE) {
        export_flush(x);
    }
}

/* ---- changes ---- */

/* Counts a change of the instance @service_id, which may be empty. Returns true if it is written.
 */
static bool export_count(struct node_export *n, struct slice service_id)
{
    n->n_changes++;
    n->first_id = n->first_id.len > 0 ? n->first_id : service_id;
    return !n->only_counts;
}

/* Returns true if Consul has accepted the registration. */
static bool export_try_register(struct node_export *n, const struct reg_register *change)
{
    struct export_pass *x = n->x;
    struct errmsg e = {""};
    if (x->is_stopped || clock_mono_ms() >= x->register_until_ms) {
        n->is_delayed = true;
        return false;
    }
    const int rc = export_register(x->pass, change, &e);
    err_prefix(&e, "cannot export %.*s%sthe node %.*s", SLICE_ARGS(change->service.id),
               change->service.id.len > 0 ? " on " : "", SLICE_ARGS(change->node.name));
    export_note_error(x, rc, &e);
    x->pass->migrator->mirror.export.was_throttled = rc == E_BUSY;
    return rc == 0;
}

/* If a changed instance does not arrive, its old version in Consul still gets its health. */
static int on_export_put(void *arg, const struct reg_register *change)
{
    struct node_export *n = arg;
    const struct slice id = change->service.id;
    if (!export_count(n, id) || (change->flags != 0 && export_try_register(n, change))) {
        return 0;
    }
    if (change->flags == REG_REG_NODE && !n->have->exists) {
        return E_AGAIN; /* without its health check, the node would be mirrored back */
    }
    if (change->flags == 0 || id.len == 0 || node_content_find_service(n->have, id) != NULL) {
        for (unsigned i = 0; i < change->n_checks; i++) {
            export_queue(n->x, &(struct consul_operation){"set", change->node.name,
                                                          .check = &change->checks[i]});
        }
    }
    return 0;
}

static int on_export_remove(void *arg, const struct reg_deregister *change)
{
    struct node_export *n = arg;
    if (!export_count(n, change->service_id)) {
        return 0;
    }
    if (change->service_id.len == 0) {
        const struct reg_check check = {.check_id = change->check_id};
        export_queue(n->x, &(struct consul_operation){"delete", change->node, .check = &check});
    } else {
        const struct reg_service service = {
            .id = change->service_id,
            .name = node_content_find_service(n->have, change->service_id)->name};
        export_queue(n->x, &(struct consul_operation){"delete", change->node, .service = &service});
    }
    return 0;
}

/* ---- the pass ---- */

/* Under a rate limit, every second pass leaves the limit to health changes and removals. */
void export_pass_begin(struct export_pass *x, struct mirror_pass *pass)
{
    struct export_state *state = &pass->migrator->mirror.export;
    *x = (struct export_pass){
        .pass = pass,
        .register_until_ms = state->was_throttled ? 0 : clock_mono_ms() + MIRROR_EXPORT_MS};
    state->was_throttled = false;
    state->passes++;
}

bool export_node(struct export_pass *x,
                 const struct node_content *want,
                 const struct node_content *have,
                 uint64_t version)
{
    const struct export_state *state = &x->pass->migrator->mirror.export;
    const uint64_t key = hash64(version, want->node.name);
    const uint64_t *known = hash_map_find(&state->attempts, key);
    const uint64_t attempts = known != NULL ? *known : 0;
    const bool is_stuck = attempts >= ATTEMPTS_MAX;
    struct node_export n = {
        .x = x, .have = have, .only_counts = is_stuck && state->passes % RETRY_PASSES != 0};
    const int rc = node_content_compare(
        want, have, &(struct node_changes){on_export_put, on_export_remove, &n});
    if (rc == 0 && n.n_changes == 0) {
        return true;
    }
    /* Without memory, the count starts again. */
    (void)hash_map_put(&x->attempts, key, attempts + (n.is_delayed ? 0 : 1));
    x->pass->differences += is_stuck || n.is_delayed || rc == E_NOMEM;
    if (is_stuck && x->stuck.text[0] == '\0') {
        (void)err_set(&x->stuck, 0,
                      "Consul does not store %.*s%sthe node %.*s as Rollcall has it. For example, "
                      "Consul treats IDs that differ only in case as one ID",
                      SLICE_ARGS(n.first_id), n.first_id.len > 0 ? " on " : "",
                      SLICE_ARGS(want->node.name));
    }
    x->has_skipped = x->has_skipped || n.only_counts;
    return false;
}

void export_remove_node(struct export_pass *x, struct slice name)
{
    export_queue(x, &(struct consul_operation){"delete", .node = name});
}

void export_pass_end(struct export_pass *x)
{
    struct export_state *state = &x->pass->migrator->mirror.export;
    export_flush(x);
    if (x->error.text[0] != '\0' || !x->has_skipped) {
        state->error = x->error;
    }
    if (x->pass->error.text[0] == '\0') {
        x->pass->error = state->error.text[0] != '\0' ? state->error : x->stuck;
    }
    if (!x->is_stopped) { /* otherwise some writes were not tried */
        const struct hash_map previous = state->attempts;
        state->attempts = x->attempts;
        x->attempts = previous;
    }
    hash_map_fini(&x->attempts);
}
