/* A string or number is FNV-1 over its bytes; what has an order is chained; the fields of a struct
 * and the pairs of a map are joined by XOR, each with its name. A field that the answer gains needs
 * its line here, too. */
#include "api/json/content_hash.h"

#include <string.h>

#include "api/json/decode.h"
#include "registry/ports.h"

static uint64_t of_bytes(const void *p, size_t n)
{
    const unsigned char *c = p;
    uint64_t h = 0xcbf29ce484222325u;
    for (size_t i = 0; i < n; i++) {
        h = (h * 0x100000001b3u) ^ c[i];
    }
    return h;
}

static uint64_t of_text(struct slice s)
{
    return of_bytes(s.p, s.len);
}

/* Of the low @n bytes, little-endian. */
static uint64_t of_number(uint64_t v, size_t n)
{
    unsigned char bytes[8];
    for (size_t i = 0; i < sizeof bytes; i++) {
        bytes[i] = (unsigned char)(v >> (8 * i));
    }
    return of_bytes(bytes, n);
}

static uint64_t of_int(int64_t v)
{
    return of_number((uint64_t)v, 8);
}

static uint64_t of_bool(bool v)
{
    return of_number(v, 1);
}

static uint64_t chain(uint64_t a, uint64_t b)
{
    unsigned char bytes[16];
    for (size_t i = 0; i < 8; i++) {
        bytes[i] = (unsigned char)(a >> (8 * i));
        bytes[8 + i] = (unsigned char)(b >> (8 * i));
    }
    return of_bytes(bytes, sizeof bytes);
}

static uint64_t field(const char *name, uint64_t value)
{
    return chain(of_bytes(name, strlen(name)), value);
}

static uint64_t of_list(struct reg_list l)
{
    struct rd it = reg_list_iter(l);
    struct slice s;
    uint64_t h = 0;
    while (reg_list_next(&it, &s)) {
        h = chain(h, of_text(s));
    }
    return h;
}

static uint64_t of_map(struct reg_list l)
{
    struct rd it = reg_list_iter(l);
    struct slice key;
    struct slice value;
    uint64_t h = 0;
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value)) {
        h ^= chain(of_text(key), of_text(value));
    }
    return h;
}

static uint64_t of_addresses(struct reg_list l)
{
    struct rd it = reg_list_iter(l);
    struct slice key;
    struct slice value;
    uint64_t h = 0;
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value)) {
        struct slice address = {NULL, 0};
        int32_t port = 0;
        (void)decode_addr_split(value, &address, &port); /* our own writing: always whole */
        h ^= chain(of_text(key), of_bytes("ServiceAddress", 14) ^
                                     field("Address", of_text(address)) ^
                                     field("Port", of_int(port)));
    }
    return h;
}

static uint64_t of_ports(struct slice ports)
{
    struct rd it = rd_of(ports);
    struct reg_port p;
    uint64_t h = 0;
    while (ports.len > 0 && reg_ports_next(&it, &p)) {
        h = chain(h, of_bytes("ServicePort", 11) ^ field("Name", of_text(p.name)) ^
                         field("Port", of_int(p.port)) ^ field("Default", of_bool(p.is_default)));
    }
    return h;
}

/* A pointer that is nil is hashed as the number 0. */
static uint64_t of_json(struct slice text)
{
    return text.len == 0 ? of_int(0) : of_text(text);
}

uint64_t content_hash_service(const struct reg_service *s)
{
    const struct slice none = {NULL, 0};
    const uint64_t weights = of_bytes("AgentWeights", 12) ^
                             field("Passing", of_int(s->weight_passing)) ^
                             field("Warning", of_int(s->weight_warning));
    const uint64_t shown =
        field("Kind", of_text(s->kind)) ^ field("ID", of_text(s->id)) ^
        field("Service", of_text(s->name)) ^ field("Tags", of_list(s->tags)) ^
        field("Meta", of_map(s->meta)) ^ field("Port", of_int(s->port)) ^
        field("Ports", of_ports(s->ports)) ^ field("Address", of_text(s->address)) ^
        field("SocketPath", of_text(s->socket_path)) ^
        field("TaggedAddresses", of_addresses(s->tagged)) ^ field("Weights", weights) ^
        field("EnableTagOverride", of_bool(s->enable_tag_override)) ^
        field("Proxy", of_json(s->proxy)) ^ field("Connect", of_json(s->connect));
    /* What Consul's struct has besides, and this answer never. */
    const uint64_t absent = field("CreateIndex", of_int(0)) ^ field("ModifyIndex", of_int(0)) ^
                            field("ContentHash", of_text(none)) ^ field("PeerName", of_text(none)) ^
                            field("AI", of_int(0));
    const uint64_t locality = s->locality.len == 0 ? 0 : field("Locality", of_text(s->locality));
    return of_bytes("AgentService", 12) ^ shown ^ absent ^ locality;
}
