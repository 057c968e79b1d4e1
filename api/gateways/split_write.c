/* PUT and DELETE of /v1/routes/split/SERVICE. A split is the value of a key, so it is replicated,
 * saved and recorded in history like any key.
 *
 * A PUT can omit Lookups or Splits, which then keeps its stored value. It is therefore always a
 * check-and-set against the version that it has read, and starts again if that was replaced. In a
 * new split, Lookups is true by default. */
#include <inttypes.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/split_guard.h"
#include "api/gateways/handlers.h"
#include "api/gateways/split_state.h"

enum { SPLIT_ATTEMPTS_MAX = 100 }; /* an attempt fails only if another write succeeds */

struct split_write {
    struct slice key;
    struct route_split split; /* to store */
    enum split_option option;
    bool keeps_shares; /* the request has only Lookups */
    bool is_forced;
    bool has_cas;
    uint64_t cas;
    unsigned attempts;
};

/* The key of the split, as an attempt has read it. */
struct split_stored {
    uint64_t index; /* 0: the key does not exist */
    bool is_route;  /* it holds a pinned route */
    bool is_valid;
    struct route_split split;
};

/* Returns the key of the service in the path, or an empty slice after it has sent an error. */
static struct slice split_writable_key(struct api_req *r)
{
    struct buf *key = api_buf(r);
    struct slice service;
    route_split_key(key, r->tail);
    if (!route_split_is_key(buf_slice(key), &service)) {
        api_reply_error(r, 400, "Invalid service name: a name with \"/\" cannot have a split");
        return slice_of(NULL, 0);
    }
    const bool is_allowed = handler_may_write_route(r, r->tail, buf_slice(key));
    return is_allowed ? buf_slice(key) : slice_of(NULL, 0);
}

static void split_read_stored(struct api_req *r, struct slice key, struct split_stored *out)
{
    struct reg_kv entry;
    *out = (struct split_stored){.index = 0};
    reg_read_begin(r->reader);
    if (reg_kv_find(r->reader, key, &entry)) {
        out->index = entry.modify_index;
        out->is_route = !route_split_is_value(entry.value);
        out->is_valid = route_split_parse(entry.value, &out->split, NULL) == 0;
    }
    reg_read_end(r->reader);
}

/* Completes the request's split with the members that it omits. Returns false after it has sent an
 * error. */
static bool split_merge(struct api_req *r,
                        struct split_write *write,
                        const struct split_stored *stored)
{
    if (stored->is_route) {
        api_reply_error(r, 400, "The key %.*s holds a pinned route. Give that route another ID",
                        SLICE_ARGS(write->key));
        return false;
    }
    if (write->keeps_shares && !stored->is_valid) {
        api_reply_error(r, 400, "%.*s has no valid split, so the request needs percentages",
                        SLICE_ARGS(r->tail));
        return false;
    }
    if (write->keeps_shares) {
        write->split = stored->split;
    }
    write->split.for_lookups = write->option == SPLIT_OPTION_ABSENT
                                   ? !stored->is_valid || stored->split.for_lookups
                                   : write->option == SPLIT_OPTION_TRUE;
    return true;
}

/* Returns the reason for a refusal that ?force overrides, or NULL. */
static const char *split_refusal(struct api_req *r, const struct split_write *write)
{
    reg_read_begin(r->reader);
    const struct split_group *empty =
        write->keeps_shares ? NULL
                            : split_find_empty_group(r->reader, &write->split, r->tail,
                                                     r->server->settings.route_imports);
    const bool stops_lookups = split_lookups_would_stop(r->reader, r->tail, &write->split);
    reg_read_end(r->reader);
    if (empty != NULL) {
        return handler_printf(r,
                              "No passing instance of %.*s would receive the %u%% of the tag %s. "
                              "Check the names and their case, or wait for an instance. An "
                              "instance counts only for its first tag in the split",
                              SLICE_ARGS(r->tail), empty->percent, empty->tag);
    }
    if (stops_lookups) {
        return handler_printf(r,
                              "The split gives 0%% to all passing instances of %.*s, so its "
                              "lookups would be empty. Set new percentages too",
                              SLICE_ARGS(r->tail));
    }
    return NULL;
}

/* Appends the value to store for @split. The KV store ignores a write of the current value, but a
 * repeated split must get a new ModifyIndex: an operator repeats a rollback to make the
 * check-and-set of a pipeline fail. The member Repeats makes the value differ. */
static void split_encode_version(struct buf *out,
                                 const struct route_split *split,
                                 const struct split_stored *stored)
{
    route_split_encode(out, split);
    if (stored->is_valid && route_split_is_same(split, &stored->split) && buf_ok(out)) {
        out->len--; /* reopens the object */
        buf_printf(out, ",\"Repeats\":%" PRIu64 "}", stored->index);
    }
}

static void split_store(struct api_req *r);

static void on_split_stored(struct api_req *r, int status, const struct reg_result *result)
{
    struct split_write *write = r->user;
    if (status != 0) {
        api_reply_proposal_error(r, status, result);
    } else if (result->status != 0) {
        api_reply_error(r, 500, "raft apply failed: %s", result->text);
    } else if (result->ok || write->has_cas) {
        api_reply_json(r, result->ok ? SLICE_LIT("true") : SLICE_LIT("false"));
    } else if (++write->attempts < SPLIT_ATTEMPTS_MAX && !api_is_abandoned(r)) {
        api_await_fresh(r, false, split_store);
    } else {
        api_reply_error(r, 503, "Other clients keep changing the split. Repeat the request");
    }
}

static void split_store(struct api_req *r)
{
    struct split_write *write = r->user;
    struct split_stored stored;
    split_read_stored(r, write->key, &stored);
    if (!split_merge(r, write, &stored)) {
        return;
    }
    const char *refusal = write->is_forced ? NULL : split_refusal(r, write);
    if (refusal != NULL) {
        api_reply_error(r, 409, "%s", refusal);
        return;
    }
    if (write->has_cas && write->cas != stored.index) {
        api_reply_json(r, SLICE_LIT("false"));
        return;
    }
    struct buf *value = api_buf(r);
    struct buf *command = api_buf(r);
    split_encode_version(value, &write->split, &stored);
    if (!buf_ok(value)) {
        api_reply_error(r, 500, "%s", err_text(E_NOMEM));
        return;
    }
    const struct reg_kv_op op = {
        .verb = REG_KV_CAS, .key = write->key, .value = buf_slice(value), .index = stored.index};
    reg_command_kv(command, &op);
    api_propose(r, command, on_split_stored);
}

/* Reads the parameters and the body. Returns false after it has sent an error. */
static bool split_parse_request(struct api_req *r, struct split_write *write)
{
    struct errmsg e;
    struct slice cas;
    write->is_forced = api_flag(r, "force");
    write->has_cas = api_param(r, "cas", &cas);
    write->option = route_split_option(r->body);
    write->keeps_shares = write->option != SPLIT_OPTION_ABSENT && !route_split_is_value(r->body);
    if (write->has_cas && !slice_to_u64(cas, UINT64_MAX, &write->cas)) {
        api_reply_error(r, 400, "Invalid value for ?cas: must be a ModifyIndex, or 0");
    } else if (write->option == SPLIT_OPTION_INVALID) {
        api_reply_error(r, 400, SPLIT_LOOKUPS_INVALID);
    } else if (!write->keeps_shares && route_split_parse(r->body, &write->split, &e) != 0) {
        api_reply_error(r, 400, "Invalid split: %s", e.text);
    } else {
        return api_check_read_options(r);
    }
    return false;
}

void routes_split_put(struct api_req *r)
{
    struct split_write *write = r->user = api_alloc(r, sizeof *write);
    write->key = split_writable_key(r);
    if (write->key.len > 0 && split_parse_request(r, write)) {
        api_await_fresh(r, false, split_store);
    }
}

void routes_split_delete(struct api_req *r)
{
    r->tail = split_writable_key(r);
    if (r->tail.len > 0) {
        kv_delete(r);
    }
}
