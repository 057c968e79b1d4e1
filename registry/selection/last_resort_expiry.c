#include "registry/selection/last_resort_expiry.h"

#include "base/hash.h"
#include "base/hash_map.h"
#include "base/net/ip.h"
#include "registry/catalog/condition.h"
#include "registry/catalog/failure_expiry.h"
#include "registry/check_failure.h"
#include "registry/core/age.h"
#include "registry/selection/candidate.h"

enum {
    TOGETHER_MS = 2 * 60 * 1000,
    SILENCE_MS = 60 * 60 * 1000,
    NEIGHBORS_MAX = 64 /* of the instances and of the nodes at one address */
};

struct expiry {
    struct reg_reader *rd;
    int64_t now_ms;
    struct hash_map steady; /* the results of expiry_service_is_steady(), by service */
};

/* Returns the age of the change @index, whose date is @date_ms. */
static struct reg_age expiry_age(const struct expiry *x, uint64_t index, int64_t date_ms)
{
    return reg_age(x->rd, index, date_ms * 1000000, x->now_ms * 1000000);
}

/* Returns true if an instance of @service with a share has passed for TOGETHER_MS. */
static bool expiry_service_is_steady(struct expiry *x, struct slice service)
{
    const uint64_t key = hash64(HASH64_INIT, service);
    const uint64_t *known = hash_map_find(&x->steady, key);
    if (known != NULL) {
        return *known != 0;
    }
    struct route_split split;
    struct candidates all;
    struct reg_condition condition;
    bool is_steady = false;
    (void)route_split_find(x->rd, service, &split); /* an absent split bars no instance */
    candidates_begin(&all, x->rd, service, true);
    while (!is_steady && candidates_next(&all)) {
        reg_condition(x->rd, &all.instance, &condition);
        is_steady = !route_split_bars(&split, all.instance.tags) &&
                    expiry_age(x, condition.index, condition.since_ms).min_ms >= TOGETHER_MS;
    }
    candidates_end(&all);
    (void)hash_map_put(&x->steady, key, is_steady); /* without memory, it is computed again */
    return is_steady;
}

/* Returns true if a newer, healthy instance has the IP address and the port of @instance. */
static bool expiry_instance_is_replaced(const struct expiry *x, const struct reg_service *instance)
{
    struct candidate_reader reader = {.rd = x->rd};
    struct candidate candidate;
    struct reg_service other;
    struct reg_iter neighbors;
    struct ip ip;
    bool is_replaced = false;
    if (!ip_parse(host_of(instance->address), &ip)) {
        return false;
    }
    reg_instances_at(x->rd, &neighbors, ip.bytes, ip.len);
    for (int i = 0; !is_replaced && i < NEIGHBORS_MAX && reg_instances_next(&neighbors, &other);
         i++) {
        is_replaced = other.port == instance->port && other.create_index > instance->create_index &&
                      candidate_read(&reader, &other, false, &candidate);
    }
    reg_iter_end(&neighbors);
    return is_replaced;
}

/* Returns true if a newer node has the IP address of the node @name. */
static bool expiry_node_is_replaced(const struct expiry *x, struct slice name)
{
    struct reg_node node;
    struct reg_node other;
    struct reg_iter neighbors;
    struct ip ip;
    bool is_replaced = false;
    if (!reg_node_find(x->rd, name, &node) || !ip_parse(node.address, &ip) || ip_is_loopback(ip)) {
        return false;
    }
    reg_nodes_at(x->rd, &neighbors, ip.bytes, ip.len);
    for (int i = 0; !is_replaced && i < NEIGHBORS_MAX && reg_nodes_next(&neighbors, &other); i++) {
        is_replaced = other.create_index > node.create_index;
    }
    reg_iter_end(&neighbors);
    return is_replaced;
}

/* The failure of a node stays while one of its services can need it. */
static bool expiry_node_is_over(struct expiry *x, struct slice node, bool is_old)
{
    struct reg_service instance;
    struct reg_iter instances;
    bool is_needless = is_old;
    reg_node_services(x->rd, &instances, node);
    while (is_needless && reg_node_services_next(&instances, &instance)) {
        is_needless = expiry_service_is_steady(x, instance.name);
    }
    reg_iter_end(&instances);
    return is_needless || expiry_node_is_replaced(x, node);
}

/* The output of a silent check stays the same, so its last write is the start of the silence. That
 * can be long after the status change, if the target has responded with errors until then. */
static bool expiry_silence_is_over(const struct expiry *x, const struct reg_check *check)
{
    return check_failure_of_output(check->output) != FAILURE_RESPONSE &&
           expiry_age(x, check->modify_index, reg_since_of(check).ms).max_ms >= SILENCE_MS;
}

static bool expiry_is_due(struct expiry *x, const struct reg_check *check)
{
    const struct reg_since since = reg_since_of(check);
    const bool is_silent = since.failure == FAILURE_SILENCE;
    struct reg_service instance;
    if (since.failure == FAILURE_UNMARKED) {
        return false;
    }
    if (is_silent && expiry_silence_is_over(x, check)) {
        return true;
    }
    const bool is_old = expiry_age(x, since.index, since.ms).min_ms >= TOGETHER_MS;
    if (check->service_id.len == 0) {
        return expiry_node_is_over(x, check->node, is_old);
    }
    return reg_service_find(x->rd, check->node, check->service_id, &instance) &&
           ((is_old && expiry_service_is_steady(x, instance.name)) ||
            (is_silent && expiry_instance_is_replaced(x, &instance)));
}

bool last_resort_expiry_command(struct reg_reader *rd,
                                uint64_t index,
                                int64_t now_ms,
                                struct buf *command)
{
    struct expiry x = {.rd = rd, .now_ms = now_ms};
    struct buf names = BUF_INIT;
    struct reg_list_builder list;
    struct reg_iter critical;
    struct reg_check check;
    unsigned count = 0;
    reg_list_begin(&list, &names);
    reg_state_checks(rd, &critical, SLICE_LIT("critical"));
    while (count < REG_EXPIRED_FAILURES_MAX && reg_checks_next(&critical, &check)) {
        if (expiry_is_due(&x, &check)) {
            reg_list_add(&list, check.node);
            reg_list_add(&list, check.check_id);
            count++;
        }
    }
    reg_iter_end(&critical);
    const struct reg_expire_failures expired = {index, reg_list_end(&list)};
    const bool has_command = count > 0 && buf_ok(&names);
    if (has_command) {
        reg_command_expire_failures(command, &expired);
    }
    hash_map_fini(&x.steady);
    buf_fini(&names);
    return has_command;
}
