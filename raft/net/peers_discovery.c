/* The join entries that discover addresses (transport/discovery/).
 *
 * An entry is looked up until it has yielded an address, and again while this server knows no
 * leader. Its addresses become rows that are dialed like configured addresses. Unlike those, they
 * are given up when a later result lacks them or a leader is known, because they may belong to
 * machines that no longer exist. */
#include <stdlib.h>
#include <string.h>

#include "raft/net/peers_parts.h"
#include "transport/address.h"
#include "transport/discovery/discovery.h"

struct join_source {
    struct join_source *next;
    struct peers *peers;
    struct discovery *discovery;
    bool is_complete; /* the last lookup has returned all addresses */
    unsigned count;
    char addresses[DISCOVERY_ADDRESSES_MAX][WIRE_ADDRESS]; /* of the last result that had any */
};

/* Each row that has not reached a server is removed after its next failure. */
static void source_release_rows(const struct join_source *source)
{
    for (unsigned i = 0; i < source->count; i++) {
        struct row *row = row_find_address(source->peers, source->addresses[i]);
        if (row != NULL && row->discovered) {
            row->discovered = false;
            row->wanted = false;
        }
    }
}

static void source_add_address(struct join_source *source, const struct discovery_address *address)
{
    struct peers *peers = source->peers;
    char *text = source->addresses[source->count];
    const bool is_default = address->port == 0 || address->port == peers->serf_port;
    if (!server_address_format(address->ip, is_default ? peers->default_port : address->port,
                               text)) {
        return;
    }
    source->count++;
    struct row *row = row_find_address(peers, text);
    if (row == NULL) {
        row = row_add(peers, 0, text);
        peers_due(peers, 0);
    }
    if (row != NULL && row->pub.raft_id == 0 && !row->wanted) {
        row->discovered = true;
        row->wanted = true;
    }
}

static void source_on_result(void *arg, const struct discovery_result *result)
{
    struct join_source *source = arg;
    source->is_complete = result->status == 0;
    if (result->count == 0) {
        return;
    }
    source_release_rows(source);
    source->count = 0;
    for (unsigned i = 0; i < result->count; i++) {
        source_add_address(source, &result->addresses[i]);
    }
}

int sources_add(struct peers *p, const char *entry, struct errmsg *e)
{
    const int family = strchr(p->self.host, ':') == NULL ? AF_INET : AF_INET6;
    struct join_source *source = malloc(sizeof *source);
    struct discovery *discovery =
        source == NULL ? NULL : discovery_new(p->loop, entry, family, source_on_result, source);
    if (discovery == NULL) {
        free(source);
        return err_set(e, E_NOMEM, "cannot set up the discovery of join addresses");
    }
    /* A server must not bootstrap before the first result. */
    *source = (struct join_source){.next = p->sources, .peers = p, .discovery = discovery};
    p->sources = source;
    return 0;
}

void sources_step(struct peers *p)
{
    for (struct join_source *source = p->sources; source != NULL; source = source->next) {
        if (p->status.leader == 0 || source->count == 0) {
            discovery_start(source->discovery);
        } else {
            source_release_rows(source);
        }
    }
}

void sources_ask(struct peers *p, void (*ask)(struct peers *p, const char *address))
{
    for (const struct join_source *source = p->sources; source != NULL; source = source->next) {
        if (!source->is_complete) {
            census_note_failure(&p->census);
        }
        for (unsigned i = 0; i < source->count; i++) {
            ask(p, source->addresses[i]);
        }
    }
}

void sources_close(struct peers *p)
{
    while (p->sources != NULL) {
        struct join_source *source = p->sources;
        p->sources = source->next;
        discovery_close(source->discovery);
        free(source);
    }
}
