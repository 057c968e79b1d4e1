/* The tasks that write this server's own records to the catalog. */
#include <string.h>
#include <strings.h>

#include "agent/reconciler/definitions_sync.h"
#include "agent/reconciler/own_entries.h"
#include "agent/reconciler/tasks.h"
#include "base/clock.h"
#include "base/log/log.h"

/* A name conflict is reported after the other server has stayed in contact for CONFLICT_MS. The
 * name of a dead server becomes free instead. */
enum { CONFLICT_MS = 5000, CONTACT_MS = 2000 };

/* Returns the CreateIndex of the node with this server's name, or 0. With @own, the node must have
 * this server's ID, and otherwise another ID. */
static uint64_t named_node_index(const struct task_context *c, bool own)
{
    struct reg_node node;
    reg_read_begin(c->reader);
    const bool found = reg_node_find(c->reader, slice_str(c->config.node_name), &node) &&
                       slice_ieq(node.id, slice_str(c->options.node_id)) == own;
    reg_read_end(c->reader);
    return found ? node.create_index : 0;
}

static bool store_is_current(const struct task_context *c)
{
    struct reg_read_barrier *barrier = c->options.read_barrier;
    return barrier == NULL || barrier->filled(barrier);
}

/* Returns the live server that holds this server's name in the catalog, or NULL. */
static const struct reg_server *find_name_holder(const struct task_context *c)
{
    for (unsigned i = 0; i < c->view.n; i++) {
        const struct reg_server *s = &c->view.servers[i];
        if (!s->self && s->status == REG_SERVER_ALIVE && s->last_contact_ms < CONTACT_MS &&
            strcasecmp(s->name, c->config.node_name) == 0 && named_node_index(c, false) != 0) {
            return s;
        }
    }
    return NULL;
}

/* During a conflict, registrations at this server would get the other server's address. */
static void check_name_conflict(struct task_context *c)
{
    const struct reg_server *holder = find_name_holder(c);
    const uint64_t now_ms = clock_mono_ms();
    if (holder == NULL) {
        c->node.conflict_since_ms = 0;
    } else if (c->node.conflict_since_ms == 0) {
        c->node.conflict_since_ms = now_ms;
    } else if (now_ms - c->node.conflict_since_ms >= CONFLICT_MS && !c->node.conflict_reported &&
               c->options.on_name_conflict != NULL) {
        c->node.conflict_reported = true;
        c->options.on_name_conflict(holder->host);
    }
}

int task_node(struct task_context *c, struct errmsg *e)
{
    const struct own_server own = {&c->config, c->options.node_id, c->options.address};
    if (c->leader_since_ms != 0 && named_node_index(c, false) != 0) {
        (void)task_servers(c,
                           e); /* releases the name of a lost server; its own run reports errors */
    }
    const int rc = own_entries_write(&own, c->options.store, c->options.proposer, e);
    check_name_conflict(c);
    if (rc == 0 && !c->node.logged) {
        c->node.logged = true;
        log_info("agent", "Synced node info: node=%s", c->config.node_name);
    }
    return rc;
}

/* As in Consul, a definition that a client has deregistered returns only with a reload, or when the
 * node is created again. */
int task_definitions(struct task_context *c, struct errmsg *e)
{
    const uint64_t index = named_node_index(c, true);
    if (index != c->definitions.node_index) {
        memset(&c->definitions, 0, sizeof c->definitions);
        c->definitions.node_index = index;
    }
    if (index == 0 || c->definitions.complete) {
        return 0;
    }
    const int rc = definitions_sync(&c->config, c->config.node_name, c->options.store,
                                    c->options.proposer, c->definitions.written, e);
    c->definitions.complete = rc == 0;
    return rc;
}

int task_registrations(struct task_context *c, struct errmsg *e)
{
    struct registrations *saved = c->options.registrations;
    bool done = store_is_current(c); /* until then, the node may turn out to be deregistered */
    const uint64_t index = named_node_index(c, true);
    int rc = 0;
    if (saved == NULL || index == 0) {
        return 0;
    }
    if (registrations_lost(saved, index)) {
        rc = registrations_put_back(saved, c->config.node_name, c->reader, c->options.proposer,
                                    &done, e);
    }
    if (rc == 0 && done) {
        registrations_finish(saved);
        c->options.registrations = NULL;
    }
    return rc;
}

int task_import(struct task_context *c, struct errmsg *e)
{
    (void)e;
    if (c->options.import != NULL && store_is_current(c) && named_node_index(c, true) != 0) {
        c->options.import(c->options.arg);
    }
    return 0;
}
