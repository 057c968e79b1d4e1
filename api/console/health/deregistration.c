#include "api/console/health/deregistration.h"

#include "base/clock.h"
#include "base/net/run_notes.h"
#include "base/net/url.h"
#include "registry/catalog/agent_marks.h"
#include "registry/catalog/condition.h"
#include "registry/catalog/handover.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/superseded.h"
#include "registry/core/age.h"
#include "registry/query/members.h"
#include "registry/query/visibility.h"

const char *const deregistration_cause_texts[] = {
    [DEREGISTERED_BY_OPERATOR] = "deregistered",
    [DEREGISTERED_BY_ITSELF] = "deregistered by the instance itself",
    [DEREGISTERED_AS_CRITICAL] = "deregistered because its check was critical for too long",
    [DEREGISTERED_WITH_AGENT] = "deregistered with the node of its client agent",
    [DEREGISTERED_AS_SUPERSEDED] = "deregistered because its ID was registered at a new address",
    [DEREGISTERED_AFTER_FAILURE] = "deregistered after a crash",
    [DEREGISTERED_AFTER_EXIT] = "deregistered after a normal exit"};

/* Returns true if @a and @b are one instance that was registered through two servers. Its port can
 * differ, and so can its origin, because a server keeps an instance at its own address as a local
 * one. This is the rule of owned_is_replaced() in registry/catalog/owned_move.c. */
static bool deregistration_is_same_instance(const struct reg_service *a,
                                            const struct reg_service *b)
{
    return reg_origin_is_agent(a->origin) && reg_origin_is_agent(b->origin) &&
           (a->origin == REG_ORIGIN_CLUSTER || b->origin == REG_ORIGIN_CLUSTER) &&
           (reg_service_same_place(a, b) || reg_owned_same(a, b));
}

/* Finds @s, which is on a server's node, on the node of another server. */
static bool deregistration_find_on_other_server(struct reg_reader *rd,
                                                const struct reg_service *s,
                                                struct reg_service *other)
{
    struct reg_iter it;
    struct reg_service server;
    bool is_on_server = s->origin == REG_ORIGIN_CLUSTER;
    bool found = false;
    const struct acl *caller = reg_read_as(rd, NULL); /* it need not read the service consul */
    reg_instances(rd, &it, SLICE_LIT("consul"));
    while (reg_instances_next(&it, &server)) {
        if (server.origin != REG_ORIGIN_SYSTEM) {
            continue;
        }
        if (slice_ieq(server.node, s->node)) {
            is_on_server = true;
        } else if (!found) {
            found = reg_service_find(rd, server.node, s->id, other) &&
                    reg_instance_is_visible(caller, other->name, other->node) &&
                    deregistration_is_same_instance(s, other);
        }
    }
    reg_iter_end(&it);
    (void)reg_read_as(rd, caller);
    return found && is_on_server;
}

bool deregistration_is_move(struct reg_reader *rd,
                            const struct reg_service *s,
                            struct reg_service *other)
{
    return (reg_origin_is_agent(s->origin) && s->address.len > 0 &&
            deregistration_find_on_other_server(rd, s, other)) ||
           reg_handover_find(rd, s, other);
}

bool deregistration_is_final(struct reg_reader *rd,
                             struct reg_changelog *log,
                             const struct reg_change *change)
{
    const struct reg_service *s = &change->before.service;
    struct reg_node node;
    struct reg_member agent;
    reg_changelog_read_before(log);
    return reg_origin_is_agent(s->origin) && reg_node_find(rd, s->node, &node) &&
           reg_member_read(rd, &node, &agent) &&
           reg_age(rd, change->index, change->ms * 1000000, clock_wall_ns()).max_ms >=
               REG_AGENT_UNDO_MS;
}

enum deregistration_cause deregistration_cause(struct reg_reader *rd,
                                               struct reg_changelog *log,
                                               const struct reg_author *by,
                                               const struct reg_service *s)
{
    struct reg_condition c;
    reg_changelog_read_after(log);
    const bool lacks_agent =
        reg_origin_is_agent(s->origin) && !reg_node_is_client_agent(rd, s->node);
    reg_changelog_read_before(log);
    if (lacks_agent && reg_node_is_client_agent(rd, s->node)) {
        return DEREGISTERED_WITH_AGENT;
    }
    if (slice_starts(by->note, SLICE_LIT(RUN_NOTE_FAILED)) ||
        slice_starts(by->note, SLICE_LIT(RUN_NOTE_NOT_STARTED))) {
        return DEREGISTERED_AFTER_FAILURE;
    }
    if (slice_starts(by->note, SLICE_LIT(RUN_NOTE_EXITED))) {
        return DEREGISTERED_AFTER_EXIT;
    }
    if (slice_starts(by->note, SLICE_LIT(RUN_NOTE_STOPPED))) {
        return DEREGISTERED_BY_ITSELF;
    }
    reg_condition(rd, s, &c);
    if (by->address.len + by->accessor.len == 0) {
        if (slice_starts(by->note, SLICE_LIT(REG_SUPERSEDED_NOTE))) {
            return DEREGISTERED_AS_SUPERSEDED;
        }
        return c.state == REG_IS_CRITICAL ? DEREGISTERED_AS_CRITICAL : DEREGISTERED_BY_OPERATOR;
    }
    /* Every host has the loopback address, so that address identifies no instance. */
    return (by->server.len == 0 || !url_is_loopback(by->address)) &&
                   reg_same_ip(by->address, s->address)
               ? DEREGISTERED_BY_ITSELF
               : DEREGISTERED_BY_OPERATOR;
}
