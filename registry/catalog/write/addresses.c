/* Keys: 'n' or 's' with the address in hexadecimal, then node (and service id). */
#include "registry/catalog/write/addresses.h"

#include <string.h>

#include "base/encoding.h"
#include "base/net/host.h"
#include "base/net/ip.h"
#include "registry/core/state.h"
#include "registry/gc/live.h"
#include "registry/storage/record_keys.h"

size_t reg_ip_parse(struct slice text, uint8_t ip[IP_MAX])
{
    struct ip parsed;
    (void)ip_parse(host_of(text), &parsed); /* the length is 0 after a failure */
    parsed = ip_unmap(parsed);
    memcpy(ip, parsed.bytes, parsed.len);
    return parsed.len;
}

/* Returns the address under which @s is indexed. A URL counts only for a cluster-owned instance,
 * because the previous release stores URLs for others and must build the same table. */
static struct slice addresses_of_service(const struct reg_service *s)
{
    return s->origin == REG_ORIGIN_CLUSTER ? host_of(s->address) : s->address;
}

/* Appends the distinct second components of the keys below @prefix. It skips a node's other rows,
 * because one host can have thousands of instances. */
static void addresses_list_nodes(void *cursor, struct key *prefix, unsigned max, struct buf *out)
{
    struct slice key;
    struct slice value;
    key_separator(prefix);
    struct key next = *prefix;
    for (unsigned n = 0; n < max && tx_seek(cursor, key_slice(&next), &key, &value) &&
                         slice_starts(key, key_slice(prefix));
         n++) {
        struct slice node = slice_from(key, prefix->len);
        node.len = strnlen(node.p, node.len);
        buf_put_bytes(out, node);
        memcpy(next.p + prefix->len, node.p, node.len);
        next.len = prefix->len + node.len;
        next.p[next.len++] = 1; /* sorts after the separator */
    }
}

void addresses_nodes_using(struct tx *tx, struct slice address, unsigned max, struct buf *out)
{
    uint8_t ip[IP_MAX];
    struct key prefix;
    const size_t n = reg_ip_parse(address, ip);
    if (n == 0) {
        return;
    }
    void *cursor = tx_cursor(tx, T_ADDRESSES);
    addresses_prefix(&prefix, false, ip, n);
    addresses_list_nodes(cursor, &prefix, max, out);
    addresses_prefix(&prefix, true, ip, n);
    addresses_list_nodes(cursor, &prefix, max, out);
    tx_cursor_free(cursor);
}

void addresses_instances(struct reg *r, struct slice address, unsigned max, struct buf *out)
{
    uint8_t ip[IP_MAX];
    struct key prefix;
    struct slice key;
    struct slice at;
    struct slice record;
    struct reg_service service;
    const size_t size = reg_ip_parse(address, ip);
    if (size == 0) {
        return;
    }
    addresses_prefix(&prefix, true, ip, size);
    key_separator(&prefix);
    struct live rows = live_begin(r->tx, T_ADDRESSES, key_slice(&prefix));
    for (bool more = live_seek(&rows, rows.within, &key, &at); more && max > 0;
         more = live_next(&rows, &key, &at)) {
        if (tx_get(r->tx, T_SERVICES, at, &record) && reg_service_decode(record, &service) == 0) {
            buf_put_bytes(out, service.node);
            buf_put_bytes(out, service.id);
            max--;
        }
    }
    live_end(&rows);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "list of instances");
}

/* The key for a node, or with @id for a service. False: @address is no IP address. */
static bool row_key(struct key *k, struct slice address, struct slice node, const struct slice *id)
{
    uint8_t ip[IP_MAX];
    size_t n = reg_ip_parse(address, ip);
    if (n == 0 || host_of(address).len < address.len) {
        return false;
    }
    addresses_prefix(k, id != NULL, ip, n);
    key_name(k, node);
    if (id != NULL) {
        key_id(k, *id);
    }
    return true;
}

static void drop(struct tx *tx, struct slice address, struct slice node, const struct slice *id)
{
    struct key k;
    if (row_key(&k, address, node, id)) {
        (void)tx_del(tx, T_ADDRESSES, key_slice(&k)); /* it may be gone with an older version */
    }
}

static void put(struct tx *tx,
                struct slice address,
                struct slice node,
                const struct slice *id,
                struct slice at)
{
    struct key k;
    if (row_key(&k, address, node, id)) {
        tx_put(tx, T_ADDRESSES, key_slice(&k), at);
    }
}

void addresses_put_node(struct tx *tx,
                        const struct reg_node *was,
                        const struct reg_node *n,
                        struct slice at)
{
    if (was != NULL && slice_eq(was->address, n->address)) {
        return;
    }
    if (was != NULL) {
        drop(tx, was->address, n->name, NULL);
    }
    put(tx, n->address, n->name, NULL, at);
}

void addresses_put_service(struct tx *tx,
                           const struct reg_service *was,
                           const struct reg_service *s,
                           struct slice at)
{
    if (was != NULL && slice_eq(addresses_of_service(was), addresses_of_service(s))) {
        return;
    }
    if (was != NULL) {
        drop(tx, addresses_of_service(was), s->node, &s->id);
    }
    put(tx, addresses_of_service(s), s->node, &s->id, at);
}

void addresses_drop_node(struct tx *tx, const struct reg_node *n)
{
    drop(tx, n->address, n->name, NULL);
}

void addresses_drop_service(struct tx *tx, const struct reg_service *s)
{
    drop(tx, addresses_of_service(s), s->node, &s->id);
}

/* ---- anew ---- */

static void each_record(struct tx *tx,
                        enum table t,
                        void (*each)(struct tx *, struct slice key, struct slice value))
{
    struct slice key;
    struct slice value;
    void *c = tx_cursor(tx, t);
    for (bool more = tx_seek(c, slice_of(NULL, 0), &key, &value); more;
         more = tx_next(c, &key, &value)) {
        each(tx, key, value);
    }
    tx_cursor_free(c);
}

/* Views of the map die at a write: the key is written as the value, so it is copied first. */
static void add_node(struct tx *tx, struct slice key, struct slice value)
{
    struct reg_node n;
    struct key at;
    struct key k;
    stored_must(reg_node_decode(value, &n), "node");
    at.len = key.len;
    memcpy(at.p, key.p, key.len);
    if (row_key(&k, n.address, n.name, NULL)) {
        tx_put(tx, T_ADDRESSES, key_slice(&k), key_slice(&at));
    }
}

static void add_service(struct tx *tx, struct slice key, struct slice value)
{
    struct reg_service s;
    struct key at;
    struct key k;
    stored_must(reg_service_decode(value, &s), "service");
    at.len = key.len;
    memcpy(at.p, key.p, key.len);
    if (row_key(&k, addresses_of_service(&s), s.node, &s.id)) {
        tx_put(tx, T_ADDRESSES, key_slice(&k), key_slice(&at));
    }
}

void addresses_rebuild(struct tx *tx)
{
    tx_clear(tx, T_ADDRESSES);
    each_record(tx, T_NODES, add_node);
    each_record(tx, T_SERVICES, add_service);
}

void addresses_ensure(struct tables *t)
{
    struct tx *tx = tx_write_begin(t);
    if (tx_count(tx, T_ADDRESSES) == 0 && tx_count(tx, T_NODES) != 0) {
        addresses_rebuild(tx);
    }
    tx_write_commit(tx);
}
