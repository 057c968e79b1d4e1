/* They are packed as commands, each behind its length: the checks of the node itself, then each
 * service with its checks. The node's checks come first, so that no service is restored as healthy
 * on a node that is in maintenance, even if the server stops halfway. */
#include "agent/reconciler/registrations.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "agent/reconciler/propose.h"
#include "agent/reconciler/registrations_file.h"
#include "base/log/log.h"
#include "registry/query/query.h"

enum {
    NOTED_MAX = 64 * 1024 * 1024, /* bytes; what is beyond has to register again */
    AT_ONCE = 256                 /* commands, before the reconciler looks at other things */
};

struct registrations {
    struct buf commands;
    size_t at;        /* in @commands: the next one */
    uint64_t created; /* the node's CreateIndex */
    char path[PATH_MAX];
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

/* Adds the registrations that an earlier start did not finish, or else saves those of @r. */
static void registrations_persist(struct registrations *r, const char *node_id)
{
    struct buf saved = BUF_INIT;
    uint64_t created = 0;
    /* If the state still has the node that the file describes, the state is more recent. */
    if (registrations_file_read(r->path, node_id, &created, &saved) && created != r->created) {
        buf_add_slice(&r->commands, buf_slice(&saved)); /* last, so that newer ones win */
        r->created = created;
    } else if (r->commands.len == 0) {
        registrations_file_remove(r->path);
    } else if (buf_ok(&r->commands)) {
        registrations_file_write(r->path, node_id, r->created, buf_slice(&r->commands));
    }
    buf_fini(&saved);
}

int registrations_note(struct registrations **out,
                       struct reg *store,
                       const char *node_id,
                       const char *dir)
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
    (void)snprintf(r->path, sizeof r->path, "%s/registrations", dir); /* fits: agent/datadir.h */
    registrations_persist(r, node_id);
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

void registrations_finish(struct registrations *r)
{
    registrations_file_remove(r->path);
    registrations_free(r);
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

/* A rejected registration is skipped, because it would block the others at every start. It is tried
 * again only if its node is missing. */
static int registrations_propose(const struct reg_register *c,
                                 struct reg_reader *reader,
                                 struct reg_proposer *proposer,
                                 struct errmsg *e)
{
    struct buf cmd = BUF_INIT;
    struct reg_result result = {.status = 0};
    struct reg_node node;
    reg_command_register(&cmd, c);
    const int rc = propose_and_wait(proposer, &cmd, &result, e);
    buf_fini(&cmd);
    reg_read_begin(reader);
    const bool rejected = result.status != 0 && reg_node_find(reader, c->node.name, &node);
    reg_read_end(reader);
    if (!rejected) {
        return rc;
    }
    log_warn("agent", "Cannot restore a registration, skipping it: service=%.*s error=\"%s\"",
             (int)c->service.id.len, c->service.id.len == 0 ? "" : c->service.id.p, result.text);
    return 0;
}

static int registrations_write(struct slice command,
                               const char *node,
                               struct reg_reader *reader,
                               struct reg_proposer *proposer,
                               struct errmsg *e)
{
    enum { HEAD = 5 }; /* length and type: registry/command.h */
    struct reg_register c;
    if (command.len < HEAD) {
        return err_set(e, E_CORRUPT, "%s", err_text(E_CORRUPT));
    }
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
        rc = registrations_propose(&c, reader, proposer, e);
    }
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
        log_info("agent",
                 "The node is new in the catalog, restoring its saved registrations: node=%s",
                 node);
    }
    for (unsigned i = 0; rc == 0 && i < AT_ONCE && rd_left(&it) > 0; i++) {
        rc = registrations_write(rd_bytes(&it), node, reader, proposer, e);
        r->at = rc == 0 ? r->commands.len - rd_left(&it) : r->at;
    }
    *done = r->at == r->commands.len;
    if (rc != 0) {
        err_prefix(e, "cannot restore the saved registrations");
    }
    return rc;
}
