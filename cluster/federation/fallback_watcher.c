/* Keeps the keys of registry/routes/route_fallback.h up to date. The leader runs a round each tick:
 *
 *  1. List the services that have a route but no healthy instance.
 *  2. If there are any, request their instances from all reachable fallback datacenters.
 *  3. When all have responded, or after a timeout, take each service from the first datacenter that
 *     has it. Write the keys that differ, and delete the others.
 *
 * A missing response is not an empty one. If no other datacenter has the service, a key stays for
 * UNCONFIRMED_MAX_MS while its datacenter does not respond or returns an error. */
#include "cluster/federation/federation_private.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "base/log/log.h"
#include "cluster/federation/fallback_protocol.h"
#include "registry/acl/acl_replica.h"
#include "registry/routes/route.h"
#include "registry/routes/route_fallback.h"

enum {
    RESPONSE_TIMEOUT_TICKS = 3,
    WARNING_INTERVAL_TICKS = 300,
    ERROR_SHOWN_MAX = 200,
    UNCONFIRMED_MAX_MS = 30000
};

/* ---- writing the keys ---- */

static void fallback_on_written(struct federation *federation, const char *failure)
{
    (void)failure; /* the next round repeats it */
    federation->fallback.n_proposals--;
}

static void fallback_propose(struct federation *federation, const struct reg_kv_op *op)
{
    struct buf command = BUF_INIT;
    reg_command_kv(&command, op);
    if (buf_ok(&command) &&
        federation_propose(federation, buf_slice(&command), federation->fallback.term,
                           fallback_on_written) == 0) {
        federation->fallback.n_proposals++;
    }
    buf_fini(&command);
}

/* Returns the next service's value from the first datacenter that has one, and advances all. */
static struct slice fallback_choose(struct rd *responses, size_t count)
{
    struct slice chosen = {NULL, 0};
    for (size_t i = 0; i < count; i++) {
        const struct slice value = rd_bytes(&responses[i]);
        chosen = chosen.len > 0 ? chosen : value;
    }
    return chosen;
}

/* Returns true if the datacenter from which the stored @value came has responded in this round. */
static bool fallback_source_responded(const struct fallback_watcher *watcher, struct slice value)
{
    struct rj_value name;
    if (!rj_member(value, "Datacenter", &name) || name.type != RJ_STRING) {
        return true; /* the leader did not write this value */
    }
    const uint64_t source = hash64(HASH64_INIT, slice_of(name.raw.p + 1, name.raw.len - 2));
    for (size_t i = 0; i < watcher->calls.len; i++) {
        if (watcher->calls.items[i].responder == source) {
            return true;
        }
    }
    return false;
}

/* Returns true if @stored stays, although no datacenter has returned instances for it. Records its
 * deadline in @unconfirmed. */
static bool fallback_retains(const struct fallback_watcher *watcher,
                             const struct reg_kv *stored,
                             struct hash_map *unconfirmed)
{
    if (fallback_source_responded(watcher, stored->value)) {
        return false;
    }
    const uint64_t hash = hash64(HASH64_INIT, stored->key);
    const uint64_t *known = hash_map_find(&watcher->unconfirmed, hash);
    const uint64_t deadline_ms = known != NULL ? *known : clock_mono_ms() + UNCONFIRMED_MAX_MS;
    if (watcher->unconfirmed.len == 0 && unconfirmed->len == 0) {
        log_warn(WAN_LOG,
                 "Keeping fallback instances that their datacenter has not confirmed: limit=%ds",
                 UNCONFIRMED_MAX_MS / 1000);
    }
    (void)hash_map_put(unconfirmed, hash, deadline_ms); /* without memory, the time restarts */
    return clock_mono_ms() < deadline_ms;
}

static void fallback_write_keys(struct federation *federation, struct hash_map *kept)
{
    struct fallback_watcher *watcher = &federation->fallback;
    struct hash_map unconfirmed = {0};
    struct rd responses[REG_DATACENTERS_MAX];
    struct buf key = BUF_INIT;
    struct reg_kv stored;
    for (size_t i = 0; i < watcher->calls.len; i++) {
        responses[i] = rd_of(buf_slice(&watcher->calls.items[i].response));
    }
    for (struct rd names = rd_of(buf_slice(&watcher->services)); rd_left(&names) > 0;) {
        const struct slice value = fallback_choose(responses, watcher->calls.len);
        buf_reset(&key);
        route_fallback_key(&key, rd_bytes(&names));
        if (!buf_ok(&key)) {
            continue;
        }
        const bool exists = reg_kv_find(federation->options.state.reader, buf_slice(&key), &stored);
        if (value.len == 0 && !(exists && fallback_retains(watcher, &stored, &unconfirmed))) {
            continue;
        }
        (void)hash_map_put(kept, hash64(HASH64_INIT, buf_slice(&key)), 0); /* a set */
        if (value.len > 0 && !(exists && slice_eq(stored.value, value))) {
            fallback_propose(
                federation,
                &(struct reg_kv_op){.verb = REG_KV_SET, .key = buf_slice(&key), .value = value});
        }
    }
    hash_map_fini(&watcher->unconfirmed);
    watcher->unconfirmed = unconfirmed;
    buf_fini(&key);
}

static void fallback_delete_keys(struct federation *federation, const struct hash_map *kept)
{
    struct reg_iter keys;
    struct reg_kv entry;
    reg_kvs(federation->options.state.reader, &keys, SLICE_LIT(ROUTE_FALLBACK_PREFIX),
            slice_of(NULL, 0));
    for (unsigned i = 0; i < 2 * FALLBACK_SERVICES_MAX && reg_kvs_next(&keys, &entry); i++) {
        if (hash_map_find(kept, hash64(HASH64_INIT, entry.key)) == NULL) {
            fallback_propose(federation,
                             &(struct reg_kv_op){.verb = REG_KV_DELETE, .key = entry.key});
        }
    }
    reg_iter_end(&keys);
}

static void fallback_clear_round(struct federation *federation)
{
    struct fallback_watcher *watcher = &federation->fallback;
    for (size_t i = 0; i < watcher->calls.len; i++) {
        buf_fini(&watcher->calls.items[i].response);
    }
    vector_fini(&watcher->calls);
    buf_fini(&watcher->services);
    watcher->n_awaited = 0;
}

void fallback_reset(struct federation *federation)
{
    fallback_clear_round(federation);
    hash_map_fini(&federation->fallback.unconfirmed);
}

static void fallback_finish_round(struct federation *federation)
{
    struct reg_reader *reader = federation->options.state.reader;
    struct hash_map kept = {0};
    reg_read_begin(reader);
    fallback_write_keys(federation, &kept);
    if (!kept.failed) {
        fallback_delete_keys(federation, &kept);
    }
    reg_read_end(reader);
    hash_map_fini(&kept);
    fallback_clear_round(federation);
}

void fallback_on_response(struct federation *federation,
                          const char *datacenter,
                          const struct agent_response *response)
{
    struct fallback_watcher *watcher = &federation->fallback;
    for (size_t i = 0; i < watcher->calls.len; i++) {
        struct fallback_call *call = &watcher->calls.items[i];
        if (call->id != response->id || call->id == 0) {
            continue;
        }
        call->id = 0;
        if (response->status == 0) {
            buf_add_slice(&call->response, response->body);
            call->responder = hash64(HASH64_INIT, slice_str(datacenter));
        } else if (watcher->quiet_ticks == 0) {
            watcher->quiet_ticks = WARNING_INTERVAL_TICKS;
            log_warn(WAN_LOG, "Cannot read fallback instances: datacenter=%s error=\"%.*s\"",
                     datacenter, (int)MIN(response->body.len, (size_t)ERROR_SHOWN_MAX),
                     response->body.len > 0 ? response->body.p : "");
        }
        if (--watcher->n_awaited == 0) {
            fallback_finish_round(federation);
        }
        return;
    }
}

/* ---- requesting ---- */

static bool fallback_covers(const struct federation_settings *settings, struct slice service)
{
    for (size_t i = 0; i < settings->n_fallback_services; i++) {
        if (slice_ieq(service, slice_str(settings->fallback_services[i]))) {
            return true;
        }
    }
    return settings->n_fallback_services == 0;
}

static void fallback_list_services(struct federation *federation)
{
    const struct federation_settings *settings = &federation->options.settings;
    struct reg_reader *reader = federation->options.state.reader;
    struct reg_iter routes;
    struct reg_route route;
    struct slice previous = {NULL, 0};
    unsigned count = 0;
    reg_routes(reader, &routes, slice_of(NULL, 0));
    while (count < FALLBACK_SERVICES_MAX && reg_routes_next(&routes, &route)) {
        if (route.disabled || (reg_route_is_import(&route) && !settings->imports_routes) ||
            slice_ieq(route.service, previous)) {
            continue;
        }
        previous = route.service;
        if (fallback_covers(settings, route.service) &&
            !route_fallback_has_healthy(reader, route.service)) {
            buf_put_bytes(&federation->fallback.services, route.service);
            count++;
        }
    }
    reg_iter_end(&routes);
}

/* A local token would be unknown in another datacenter, and must not leave this one. */
static void fallback_encode_request(struct federation *federation, struct buf *out)
{
    const struct federation_state *state = &federation->options.state;
    char room[ACL_SECRET_MAX + 1];
    struct fallback_request request = {.translates = federation->options.settings.translates,
                                       .services = buf_slice(&federation->fallback.services)};
    if (state->acl != NULL) {
        request.token = acl_own_get(state->acl, ACL_OWN_AGENT, room);
    }
    if (state->acl != NULL && request.token.len == 0) {
        request.token = acl_own_get(state->acl, ACL_OWN_DEFAULT, room);
    }
    if (acl_secret_is_local(state->reader, request.token)) {
        request.token = slice_of(NULL, 0);
    }
    fallback_request_encode(out, &request);
    explicit_bzero(room, sizeof room);
}

static void fallback_call(struct federation *federation, const char *datacenter, struct slice body)
{
    struct fallback_watcher *watcher = &federation->fallback;
    const struct wan_member *target = directory_target(&federation->directory, datacenter);
    struct fallback_call call = {.response = BUF_INIT};
    if (target != NULL && watcher->calls.len < REG_DATACENTERS_MAX &&
        wan_link_call(target->link, AGENT_CALL_FALLBACK, body, &call.id) == 0 &&
        vector_push(&watcher->calls, &call)) {
        watcher->n_awaited++;
    }
}

static void fallback_call_all(struct federation *federation, struct slice body)
{
    const struct federation_settings *settings = &federation->options.settings;
    for (size_t i = 0; i < settings->n_fallback_datacenters; i++) {
        if (strcmp(settings->fallback_datacenters[i], "*") != 0) {
            fallback_call(federation, settings->fallback_datacenters[i], body);
            continue;
        }
        struct reg_datacenter nearest[REG_DATACENTERS_MAX];
        const unsigned count = federation->port.datacenters(&federation->port, nearest);
        for (unsigned k = 0; k < count; k++) {
            fallback_call(federation, nearest[k].name, body);
        }
    }
}

static void fallback_begin_round(struct federation *federation)
{
    struct fallback_watcher *watcher = &federation->fallback;
    struct reg_reader *reader = federation->options.state.reader;
    struct buf body = BUF_INIT;
    watcher->waited_ticks = 0;
    reg_read_begin(reader);
    fallback_list_services(federation);
    fallback_encode_request(federation, &body);
    reg_read_end(reader);
    if (!buf_ok(&watcher->services) || !buf_ok(&body)) {
        fallback_reset(federation);
        buf_fini(&body);
        return;
    }
    if (watcher->services.len > 0) {
        fallback_call_all(federation, buf_slice(&body));
    }
    buf_fini(&body);
    if (watcher->n_awaited == 0) {
        fallback_finish_round(federation);
    }
}

void fallback_tick(struct federation *federation)
{
    const struct federation_state *state = &federation->options.state;
    struct fallback_watcher *watcher = &federation->fallback;
    if (federation->options.settings.n_fallback_datacenters == 0) {
        return;
    }
    const struct reg_proposer_status status = reg_proposer_status(state->proposer);
    watcher->quiet_ticks -= watcher->quiet_ticks > 0;
    watcher->term = status.term;
    if (!status.leads) {
        fallback_reset(federation);
    } else if (watcher->n_awaited > 0 && ++watcher->waited_ticks >= RESPONSE_TIMEOUT_TICKS) {
        fallback_finish_round(federation);
    } else if (watcher->n_awaited == 0 && watcher->n_proposals == 0) {
        fallback_begin_round(federation);
    }
}
