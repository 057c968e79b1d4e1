/* Services are written first, then checks, which may belong to one of them. After that, services
 * and then checks that no file defines any more are collected in one look at the store each, and
 * deregistered. What the store holds already is not proposed, so an ordinary restart writes
 * nothing. */
#include "agent/reconciler/definitions_sync.h"

#include <stdlib.h>
#include <string.h>

#include "agent/reconciler/propose.h"
#include "api/json/registration.h"
#include "registry/query/query.h"

struct sync {
    const struct definitions *all;
    struct slice node;
    struct reg_reader *reader;
    struct reg_proposer *proposer;
    struct errmsg *e; /* of the last command */
    bool *written;
    int rc; /* of the last command */
    int first_rc;
    struct errmsg first_error;
    unsigned failures;
    bool client_agent;
};

static void sync_record_result(struct sync *s, int rc)
{
    s->rc = rc;
    if (rc != 0 && s->failures++ == 0) {
        s->first_rc = rc;
        s->first_error = *s->e;
    }
}

/* ---- what files define ---- */

/* Is @c stored as it would be written? A check that exists keeps its status and output. */
static bool sync_check_is_stored(const struct sync *s, const struct reg_check *c)
{
    struct reg_check was;
    struct reg_service service;
    struct reg_check now = *c;
    if (!reg_check_find(s->reader, s->node, c->check_id, &was)) {
        return false;
    }
    if (c->probe.deregister_after_ns > 0 && reg_status_of(was.status) == REG_CRITICAL) {
        return false; /* as in Consul, a reload restarts the deregistration timer */
    }
    now.node = was.node;
    now.status = was.status;
    now.output = was.output;
    if (c->service_id.len > 0 && reg_service_find(s->reader, s->node, c->service_id, &service)) {
        now.service_name = service.name;
        now.service_tags = reg_check_tags(service.tags);
    }
    return reg_check_same(&now, &was);
}

/* Returns the token with which a client agent registers @d. A server needs none. */
static struct slice sync_token(const struct sync *s, const struct definition *d)
{
    return s->client_agent ? definition_token(d) : slice_of(NULL, 0);
}

static struct reg_service sync_service(const struct sync *s, const struct definition *d)
{
    struct reg_service service = d->service;
    if (s->client_agent) {
        service.token = sync_token(s, d); /* so that a new token is a change */
    }
    return service;
}

static bool sync_is_stored(const struct sync *s, const struct definition *d)
{
    /* The record of a check does not show whether its token has changed. */
    bool same = !s->client_agent || d->service_body != NULL;
    reg_read_begin(s->reader);
    if (d->service_body != NULL) {
        struct reg_service was;
        struct reg_service now = sync_service(s, d);
        same = reg_service_find(s->reader, s->node, d->service.id, &was);
        now.node = was.node;
        same = same && reg_service_same(&now, &was);
    }
    for (unsigned i = 0; same && i < d->n_checks; i++) {
        same = sync_check_is_stored(s, &d->checks[i]);
    }
    reg_read_end(s->reader);
    return same;
}

static int sync_write(const struct sync *s, const struct definition *d)
{
    bool service = d->service_body != NULL;
    struct slice id = service ? d->service.id : d->checks[0].check_id;
    struct buf cmd = BUF_INIT;
    const struct reg_register r = {
        .flags =
            REG_REG_KEEP_STATUS | (service ? (unsigned)REG_REG_SERVICE : REG_REG_CHECK_SERVICE),
        .node.name = s->node,
        .service = sync_service(s, d),
        .checks = d->checks,
        .n_checks = d->n_checks,
    };
    log_debug("agent", "Writing a definition that differs from the catalog: id=%.*s origin=\"%s\"",
              (int)id.len, id.p, d->origin);
    reg_command_register(&cmd, &r);
    int rc = propose_with_token(s->proposer, &cmd, sync_token(s, d), NULL, s->e);
    buf_fini(&cmd);
    if (rc != 0) {
        err_prefix(s->e, "%s", d->origin);
        return rc;
    }
    if (!s->client_agent) { /* a client agent logs it when the servers have accepted it */
        log_info("agent", service ? "Synced service: service=%.*s" : "Synced check: check=%.*s",
                 (int)id.len, id.p);
    }
    return 0;
}

/* Does a later definition have the same id as the one at @at? Then the later one wins. */
static bool sync_is_overridden(const struct definitions *all, size_t at)
{
    return definitions_find_replacement(all, at) != NULL;
}

static void sync_write_all(struct sync *s, bool services)
{
    for (size_t i = 0; !propose_is_unavailable(s->rc) && i < s->all->n; i++) {
        const struct definition *d = &s->all->items[i];
        if ((d->service_body != NULL) == services && !s->written[i]) {
            const bool current = sync_is_overridden(s->all, i) || sync_is_stored(s, d);
            sync_record_result(s, current ? 0 : sync_write(s, d));
            s->written[i] = s->rc == 0;
        }
    }
}

/* ---- what they no longer define ---- */

static bool sync_defines_check(const struct definitions *all, struct slice id)
{
    for (size_t i = 0; i < all->n; i++) {
        const struct definition *d = &all->items[i];
        for (unsigned k = 0; k < d->n_checks; k++) {
            if (slice_eq(d->checks[k].check_id, id) && !sync_is_overridden(all, i)) {
                return true;
            }
        }
    }
    return false;
}

/* The ids of records from files that no file defines, packed in @out. */
static void sync_collect_undefined(const struct sync *s, bool services, struct buf *out)
{
    struct reg_iter it;
    struct reg_service service;
    struct reg_check check;
    reg_read_begin(s->reader);
    if (services) {
        reg_node_services(s->reader, &it, s->node);
        while (reg_node_services_next(&it, &service)) {
            if (service.origin == REG_ORIGIN_FILE &&
                !definitions_have_service(s->all, service.id)) {
                buf_put_bytes(out, service.id);
            }
        }
    } else {
        reg_node_checks(s->reader, &it, s->node);
        while (reg_checks_next(&it, &check)) {
            if (check.origin == REG_ORIGIN_FILE && !sync_defines_check(s->all, check.check_id)) {
                buf_put_bytes(out, check.check_id);
            }
        }
    }
    reg_iter_end(&it);
    reg_read_end(s->reader);
}

static void sync_deregister_undefined(struct sync *s, bool services)
{
    struct buf ids = BUF_INIT;
    sync_collect_undefined(s, services, &ids);
    if (!buf_ok(&ids)) {
        sync_record_result(s, err_set(s->e, E_NOMEM, "%s", err_text(E_NOMEM)));
    }
    struct rd r = rd_of(buf_slice(&ids));
    while (buf_ok(&ids) && !propose_is_unavailable(s->rc) && rd_left(&r) > 0) {
        struct slice id = rd_bytes(&r);
        struct buf cmd = BUF_INIT;
        const struct reg_deregister d = {
            .node = s->node,
            .service_id = services ? id : slice_of(NULL, 0),
            .check_id = services ? slice_of(NULL, 0) : id,
        };
        log_debug("agent",
                  "Deregistering a definition that was removed from the configuration: id=%.*s",
                  (int)id.len, id.p);
        reg_command_deregister(&cmd, &d);
        sync_record_result(s, propose_and_wait(s->proposer, &cmd, NULL, s->e));
        buf_fini(&cmd);
        if (s->rc == 0) {
            log_info(
                "agent",
                services ? "Deregistered service: service=%.*s" : "Deregistered check: check=%.*s",
                (int)id.len, id.p);
        }
    }
    buf_fini(&ids);
}

int definitions_sync(const struct config *c,
                     const char *node,
                     struct reg *store,
                     struct reg_proposer *proposer,
                     bool *written,
                     struct errmsg *e)
{
    bool none_written[CONFIG_ITEMS_MAX] = {false};
    struct sync s = {.all = &c->definitions,
                     .node = slice_str(node),
                     .proposer = proposer,
                     .e = &(struct errmsg){""},
                     .written = written != NULL ? written : none_written,
                     .client_agent = !c->server};
    int rc = reg_reader_open(store, NULL, NULL, &s.reader);
    if (rc != 0) {
        return err_set(e, rc, "cannot open a store reader: %s", err_text(rc));
    }
    sync_write_all(&s, true);
    sync_write_all(&s, false);
    sync_deregister_undefined(&s, true);
    sync_deregister_undefined(&s, false);
    reg_reader_close(s.reader);
    if (s.failures > 1) {
        return err_set(e, s.first_rc, "%s (the first of %u errors)", s.first_error.text, s.failures);
    }
    return s.failures == 0 ? 0 : err_set(e, s.first_rc, "%s", s.first_error.text);
}
