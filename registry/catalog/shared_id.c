/* Rows are keyed by node and ID, and a cluster-owned instance can be on any server. A search
 * therefore repeats the same steps on the node of each server. */
#include "registry/catalog/shared_id.h"

#include <string.h>

#include "base/net/host.h"
#include "base/net/ip.h"
#include "registry/catalog/write/addresses.h"

#define SEPARATOR '@'

/* The steps on one server, in their order. */
enum search_step {
    STEP_HOST_SUFFIX = 1, /* looks up the ID with the suffix of one host */
    STEP_EXACT = 2,       /* looks up the ID itself */
    STEP_ANY_SUFFIX = 4   /* scans the IDs that begin with the ID and the separator */
};

/* ---- Syntax ---- */

bool reg_same_ip(struct slice a, struct slice b)
{
    uint8_t first[IP_MAX];
    uint8_t second[IP_MAX];
    const size_t size = reg_ip_parse(a, first);
    return size > 0 && size == reg_ip_parse(b, second) && memcmp(first, second, size) == 0;
}

struct shared_id shared_id_parse(struct slice stored)
{
    const char *separator = stored.len == 0 ? NULL : memrchr(stored.p, SEPARATOR, stored.len);
    const size_t length = separator == NULL ? 0 : (size_t)(separator - stored.p);
    if (separator == NULL || ip_version(slice_from(stored, length + 1)) == 0) {
        return (struct shared_id){.plain = stored};
    }
    return (struct shared_id){slice_of(stored.p, length), slice_from(stored, length + 1)};
}

/* Like shared_id_format(), but the address may be empty. */
static struct slice shared_id_join(struct shared_id id, struct shared_id_text *storage)
{
    id.address = host_of(id.address);
    const size_t length = id.plain.len + 1 + id.address.len;
    if (id.plain.len == 0 || length > sizeof storage->text) {
        return slice_of(NULL, 0);
    }
    memcpy(storage->text, id.plain.p, id.plain.len);
    storage->text[id.plain.len] = SEPARATOR;
    if (id.address.len > 0) {
        memcpy(storage->text + id.plain.len + 1, id.address.p, id.address.len);
    }
    return slice_of(storage->text, length);
}

struct slice shared_id_format(struct shared_id id, struct shared_id_text *storage)
{
    return id.address.len > 0 ? shared_id_join(id, storage) : slice_of(NULL, 0);
}

void shared_id_append(struct buf *out, struct shared_id id)
{
    buf_add_slice(out, id.plain);
    buf_add_char(out, SEPARATOR);
    buf_add_slice(out, host_of(id.address));
}

struct slice shared_id_plain(struct slice stored, struct slice address)
{
    const struct shared_id id = shared_id_parse(stored);
    return id.plain.len > 0 && reg_same_ip(id.address, address) ? id.plain : stored;
}

/* ---- Search ---- */

void reg_server_nodes(struct reg_reader *reader, struct reg_iter *it)
{
    reg_instances(reader, it, SLICE_LIT("consul"));
}

bool reg_server_nodes_next(struct reg_iter *it, struct slice *node)
{
    struct reg_service server;
    while (reg_instances_next(it, &server)) {
        if (server.origin == REG_ORIGIN_SYSTEM) {
            *node = server.node;
            return true;
        }
    }
    return false;
}

static void shared_id_begin(struct reg_reader *reader,
                            struct shared_id_iter *it,
                            struct shared_id id,
                            unsigned steps)
{
    it->reader = reader;
    it->id = id.plain;
    it->address = id.address;
    it->suffixed = shared_id_join(id, &it->storage);
    it->steps = it->suffixed.len > 0 ? steps : steps & STEP_EXACT;
    it->steps_left = 0;
    it->has_range = false;
    reg_server_nodes(reader, &it->servers);
}

void shared_id_search(struct reg_reader *reader,
                      struct shared_id_iter *it,
                      struct slice id,
                      enum shared_id_match match)
{
    shared_id_begin(reader, it, (struct shared_id){.plain = id},
                    ((match & SHARED_ID_EXACT) != 0 ? STEP_EXACT : 0U) |
                        ((match & SHARED_ID_SUFFIXED) != 0 ? STEP_ANY_SUFFIX : 0U));
}

void shared_id_search_host(struct reg_reader *reader,
                           struct shared_id_iter *it,
                           struct shared_id id)
{
    shared_id_begin(reader, it, id, id.address.len > 0 ? STEP_HOST_SUFFIX | STEP_EXACT : 0);
}

static void shared_id_end_range(struct shared_id_iter *it)
{
    if (it->has_range) {
        reg_iter_end(&it->range);
        it->has_range = false;
    }
}

void shared_id_end(struct shared_id_iter *it)
{
    shared_id_end_range(it);
    reg_iter_end(&it->servers);
}

/* In the following functions, @check is NULL in a search for instances. */

static bool shared_id_read_instance(const struct shared_id_iter *it,
                                    const struct reg_check *check,
                                    struct reg_service *instance)
{
    return reg_origin_is_agent(check->origin) && check->service_id.len > 0 &&
           reg_service_find(it->reader, it->node, check->service_id, instance);
}

/* Performs @step, which looks up @id, unless it is not due. */
static bool shared_id_look_up(struct shared_id_iter *it,
                              enum search_step step,
                              struct slice id,
                              struct reg_check *check,
                              struct reg_service *instance)
{
    if ((it->steps_left & step) == 0) {
        return false;
    }
    it->steps_left &= ~(unsigned)step;
    const bool exists = check == NULL ? reg_service_find(it->reader, it->node, id, instance)
                                      : reg_check_find(it->reader, it->node, id, check) &&
                                            shared_id_read_instance(it, check, instance);
    return exists && instance->origin == REG_ORIGIN_CLUSTER &&
           (it->address.len == 0 || reg_same_ip(instance->address, it->address));
}

/* Continues STEP_ANY_SUFFIX, unless it is not due. */
static bool shared_id_scan(struct shared_id_iter *it,
                           struct reg_check *check,
                           struct reg_service *instance)
{
    if ((it->steps_left & STEP_ANY_SUFFIX) == 0) {
        return false;
    }
    if (!it->has_range) {
        (check == NULL ? reg_node_services_like : reg_node_checks_like)(it->reader, &it->range,
                                                                        it->node, it->suffixed);
        it->has_range = true;
    }
    while (check == NULL ? reg_node_services_next(&it->range, instance)
                         : reg_checks_next(&it->range, check)) {
        const struct slice id = check == NULL ? instance->id : check->check_id;
        if ((check == NULL || shared_id_read_instance(it, check, instance)) &&
            instance->origin == REG_ORIGIN_CLUSTER &&
            shared_id_plain(id, instance->address).len + 1 == it->suffixed.len) {
            return true;
        }
    }
    shared_id_end_range(it);
    it->steps_left = 0;
    return false;
}

static bool shared_id_advance(struct shared_id_iter *it,
                              struct reg_check *check,
                              struct reg_service *instance)
{
    while (!shared_id_look_up(it, STEP_HOST_SUFFIX, it->suffixed, check, instance) &&
           !shared_id_look_up(it, STEP_EXACT, it->id, check, instance) &&
           !shared_id_scan(it, check, instance)) {
        if (it->steps == 0 || !reg_server_nodes_next(&it->servers, &it->node)) {
            return false;
        }
        it->steps_left = it->steps;
    }
    return true;
}

bool shared_id_next(struct shared_id_iter *it, struct reg_service *out)
{
    return shared_id_advance(it, NULL, out);
}

bool shared_id_next_check(struct shared_id_iter *it,
                          struct reg_check *out,
                          struct reg_service *instance)
{
    return shared_id_advance(it, out, instance);
}
