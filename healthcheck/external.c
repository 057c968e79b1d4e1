/* External checks: checks of machines that run no agent. The catalog has them, with a Definition,
 * on nodes whose metadata external-node and external-probe are both "true". In Consul a process of
 * its own probes them (consul-esm); here the servers share them.
 *
 * Rendezvous hashing shares them: of the servers whose serfHealth passes, the one with the highest
 * hash of (server, node, check id) probes a check. All servers compute this from the same catalog,
 * so they agree without talking. When a server fails, its checks go to the others, and no other
 * check moves.
 *
 * Catalogs differ for a moment, so two servers may probe one check, or none. Therefore a status is
 * written only over the record that it was found for (its ModifyIndex): an old result never
 * replaces a newer one.
 *
 * The shares are computed again when a node is added, removed or changed, when a check of an
 * external node changes, and when a server's health changes. changes.c spaces the readings. */
#include "healthcheck/external.h"

#include <stdlib.h>

#include "base/log/log.h"
#include "healthcheck/checker.h"
#include "healthcheck/live_servers.h"
#include "registry/catalog/owned.h"

/* A node whose checks are watched. */
struct hc_external_node {
    struct list link;
    struct hc *hc;
    struct reg_sub sub;
};

static bool meta_is_true(struct reg_list meta, const char *key)
{
    struct slice v;
    return reg_map_get(meta, key, &v) && slice_is(v, "true");
}

/* Has this server the highest rendezvous hash for @rec? */
static bool external_is_ours(struct hc *hc,
                             const struct hc_servers *servers,
                             const struct reg_check *rec)
{
    uint64_t best = 0;
    bool ours = false;
    buf_reset(&hc->text);
    buf_put_bytes(&hc->text, rec->node);
    buf_put_bytes(&hc->text, rec->check_id);
    for (unsigned i = 0; i < servers->n; i++) {
        uint64_t score = reg_rendezvous(servers->names[i], buf_slice(&hc->text));
        if (i == 0 || score > best) {
            best = score;
            ours = slice_ieq(servers->names[i], hc->node);
        }
    }
    return ours && buf_ok(&hc->text);
}

static void on_node_touched(struct reg_sub *sub)
{
    struct hc *hc = container_of(sub, struct hc_external_node, sub)->hc;
    hc_changes_mark(&hc->changes, HC_TOPIC_EXTERNAL);
}

void hc_external_unwatch(struct hc *hc)
{
    struct list *link;
    while ((link = list_pop(&hc->external_nodes)) != NULL) {
        struct hc_external_node *node = container_of(link, struct hc_external_node, link);
        reg_watch_remove(reg_reader_watch(hc->reader), &node->sub);
        free(node);
    }
}

static void external_watch_node(struct hc *hc, struct slice node)
{
    struct hc_external_node *watched = calloc(1, sizeof *watched);
    int rc = watched == NULL ? E_NOMEM : 0;
    if (watched != NULL) {
        watched->hc = hc;
        watched->sub.touched = on_node_touched;
        list_init(&watched->sub.link);
        list_init(&watched->link);
        list_push(&hc->external_nodes, &watched->link);
        rc = reg_watch_add(reg_reader_watch(hc->reader), &watched->sub, REG_W_NODE_CHECKS, node);
    }
    if (rc != 0) { /* it is still read with every other change */
        log_error("agent", "Cannot watch an external node: node=%.*s error=%s", (int)node.len,
                  node.p, err_text(rc));
    }
}

static void external_read_node(struct hc *hc, const struct hc_servers *servers, struct slice node)
{
    struct reg_iter it;
    struct reg_check rec;
    reg_node_checks(hc->reader, &it, node);
    while (reg_checks_next(&it, &rec)) {
        if (rec.origin == REG_ORIGIN_CATALOG && hc_probe_goes_out(rec.probe.kind) &&
            external_is_ours(hc, servers, &rec)) {
            (void)hc_checks_merge(hc, &rec); /* logged; tried again at the next change */
        }
    }
    reg_iter_end(&it);
}

void hc_external_read(struct hc *hc)
{
    struct reg_iter it;
    struct reg_node node;
    struct hc_servers servers;
    if (!hc->options.settings.external) {
        return;
    }
    hc_checks_begin_reading(hc, HC_SCOPE_EXTERNAL);
    hc_external_unwatch(hc);
    reg_read_begin(hc->reader);
    hc_servers_list(hc->reader, &servers);
    reg_nodes(hc->reader, &it);
    while (reg_nodes_next(&it, &node)) {
        if (meta_is_true(node.meta, "external-node") && meta_is_true(node.meta, "external-probe")) {
            external_watch_node(hc, node.name);
            external_read_node(hc, &servers, node.name);
        }
    }
    reg_iter_end(&it);
    reg_read_end(hc->reader);
    hc_checks_end_reading(hc, HC_SCOPE_EXTERNAL);
    /* A node may have changed between reading and watching it: that shows here. */
    reg_reader_sync(hc->reader);
}
