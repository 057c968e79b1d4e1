/* They are packed as commands, each behind its length: the checks of the node itself, then each
 * service with its checks. The node's checks come first, so that no service is restored as healthy
 * on a node that is in maintenance, even if the server stops halfway. */
#include "agent/registrations.h"

#include <stdlib.h>

#include "agent/propose.h"
#include "base/log.h"
#include "registry/query.h"

enum {
    NOTED_MAX = 64 * 1024 * 1024, /* bytes; what is beyond has to register again */
    AT_ONCE = 256                 /* commands, before the keeper looks at other things */
};

struct registrations {
    struct buf commands;
    size_t at;        /* in @commands: the next one */
    uint64_t created; /* the node's CreateIndex */
};

/* Append the checks of @service_id (empty: the node's) to @out, as they begin anew. */
static void registrations_checks(struct reg_reader *rd,
                                 struct slice node,
                                 struct slice service_id,
                                 struct buf *out)
{
    struct reg_iter it;
    struct reg_check c;
    reg_instance_checks(rd, &it, node, service_id);
    while (out->len / sizeof c < REG_CHECKS_MAX && reg_checks_next(&it, &c)) {
        if (c.origin == REG_ORIGIN_AGENT) {
            c.status = SLICE_LIT("critical");
            c.output = slice_of(NULL, 0);
            buf_add(out, &c, sizeof c);
        }
    }
    reg_iter_end(&it);
}

static void registrations_pack(struct registrations *r,
                               struct slice node,
                               const struct reg_service *s,
                               const struct buf *checks)
{
    struct buf cmd = BUF_INIT;
    const struct reg_register c = {
        .flags = s != NULL ? (uint32_t)REG_REG_SERVICE : 0,
        .node.name = node,
        .service = s != NULL ? *s : (struct reg_service){.port = 0},
        .checks = (const struct reg_check *)(const void *)checks->p,
        .n_checks = (unsigned)(checks->len / sizeof(struct reg_check)),
    };
    reg_command_register(&cmd, &c);
    buf_put_bytes(&r->commands, buf_slice(&cmd));
    r->commands.failed = r->commands.failed || !buf_ok(&cmd) || !buf_ok(checks);
    buf_fini(&cmd);
}

static void registrations_gather(struct registrations *r, struct reg_reader *rd, struct slice node)
{
    struct reg_iter it;
    struct reg_service s;
    struct buf checks = BUF_INIT;
    registrations_checks(rd, node, slice_of(NULL, 0), &checks);
    if (checks.len > 0) {
        registrations_pack(r, node, NULL, &checks);
    }
    reg_node_services(rd, &it, node);
    while (r->commands.len < NOTED_MAX && reg_node_services_next(&it, &s)) {
        if (s.origin == REG_ORIGIN_AGENT) {
            buf_reset(&checks);
            registrations_checks(rd, node, s.id, &checks);
            registrations_pack(r, node, &s, &checks);
        }
    }
    reg_iter_end(&it);
    buf_fini(&checks);
}

int registrations_note(struct registrations **out, struct reg *store, const char *node_id)
{
    struct reg_reader *rd;
    struct reg_node n;
    struct registrations *r = calloc(1, sizeof *r);
    *out = NULL;
    int rc = r == NULL ? E_NOMEM : reg_reader_open(store, NULL, NULL, &rd);
    if (rc != 0) {
        free(r);
        return rc;
    }
    reg_read_begin(rd);
    if (reg_node_find_id(rd, slice_str(node_id), &n)) {
        r->created = n.create_index;
        registrations_gather(r, rd, n.name);
    }
    reg_read_end(rd);
    reg_reader_close(rd);
    rc = buf_ok(&r->commands) ? 0 : E_NOMEM;
    if (rc != 0 || r->commands.len == 0) {
        registrations_free(r);
        return rc;
    }
    *out = r;
    return 0;
}

void registrations_free(struct registrations *r)
{
    if (r != NULL) {
        buf_fini(&r->commands);
        free(r);
    }
}

bool registrations_lost(const struct registrations *r, uint64_t index)
{
    return index != 0 && index != r->created;
}

/* Leave out what has come back; false: all of it has. */
static bool registrations_missing(struct reg_reader *reader,
                                  struct reg_register *c,
                                  struct reg_check *checks)
{
    struct reg_service s;
    struct reg_check was;
    unsigned n = 0;
    reg_read_begin(reader);
    bool there = (c->flags & REG_REG_SERVICE) != 0 &&
                 reg_service_find(reader, c->node.name, c->service.id, &s);
    for (unsigned i = 0; !there && i < c->n_checks; i++) {
        if (!reg_check_find(reader, c->node.name, checks[i].check_id, &was)) {
            checks[n++] = checks[i];
        }
    }
    reg_read_end(reader);
    c->n_checks = n;
    return !there && (n > 0 || (c->flags & REG_REG_SERVICE) != 0);
}

static int registrations_write(struct slice command,
                               const char *node,
                               struct reg_reader *reader,
                               struct reg_proposer *proposer,
                               struct errmsg *e)
{
    enum { HEAD = 5 }; /* length and type: registry/command.h */
    struct reg_register c;
    struct buf cmd = BUF_INIT;
    struct reg_check *checks = calloc(REG_CHECKS_MAX, sizeof *checks);
    int rc = checks == NULL ? E_NOMEM
                            : reg_register_decode(slice_of(command.p + HEAD, command.len - HEAD),
                                                  &c, checks, REG_CHECKS_MAX);
    if (rc != 0) {
        free(checks);
        return err_set(e, rc, "%s", err_text(rc));
    }
    c.node.name = slice_str(node); /* it may have another name now */
    c.checks = checks;
    if (registrations_missing(reader, &c, checks)) {
        reg_command_register(&cmd, &c);
        rc = propose_and_wait(proposer, &cmd, NULL, e);
    }
    buf_fini(&cmd);
    free(checks);
    return rc;
}

int registrations_put_back(struct registrations *r,
                           const char *node,
                           struct reg_reader *reader,
                           struct reg_proposer *proposer,
                           bool *done,
                           struct errmsg *e)
{
    struct slice rest = slice_of(r->commands.p + r->at, r->commands.len - r->at);
    struct rd it = rd_of(rest);
    int rc = 0;
    if (r->at == 0) {
        log_info("agent", "The node is new in the catalog, putting its registrations back: node=%s",
                 node);
    }
    for (unsigned i = 0; rc == 0 && i < AT_ONCE && rd_left(&it) > 0; i++) {
        rc = registrations_write(rd_bytes(&it), node, reader, proposer, e);
        r->at = rc == 0 ? r->commands.len - rd_left(&it) : r->at;
    }
    *done = r->at == r->commands.len;
    if (rc != 0) {
        err_prefix(e, "cannot put registrations back");
    }
    return rc;
}
