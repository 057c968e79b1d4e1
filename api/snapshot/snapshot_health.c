#include "api/snapshot/snapshot_health.h"

#include "registry/catalog/maintenance.h"
#include "registry/catalog/restore_pending.h"
#include "registry/query/query.h"

/* Returns how many checks of @it are pending, and ends it. *@others receives the number of the
 * remaining checks. */
static unsigned count_pending_checks(struct reg_iter *it, unsigned *others)
{
    struct reg_check check;
    unsigned pending = 0;
    *others = 0;
    while (reg_checks_next(it, &check)) {
        /* A failed probe changes the output of a placeholder. */
        const bool waits = reg_check_is_pending(&check) || reg_check_is_placeholder(&check);
        pending += waits;
        *others += !waits && !reg_is_maintenance(&check);
    }
    reg_iter_end(it);
    return pending;
}

bool restore_health_is_recovery(struct reg_reader *reader)
{
    struct reg_iter instances;
    struct reg_service instance;
    bool empty = true;
    reg_read_begin(reader);
    reg_all_instances(reader, &instances);
    while (empty && reg_instances_next(&instances, &instance)) {
        if (instance.origin != REG_ORIGIN_SYSTEM && instance.origin != REG_ORIGIN_FILE) {
            struct reg_iter checks;
            unsigned others;
            reg_instance_checks(reader, &checks, instance.node, instance.id);
            empty = count_pending_checks(&checks, &others) > 0 && others == 0;
        }
    }
    reg_iter_end(&instances);
    reg_read_end(reader);
    return empty;
}

uint64_t restore_health_count_critical(struct reg_reader *reader)
{
    struct reg_iter instances;
    struct reg_service instance;
    uint64_t count = 0;
    reg_read_begin(reader);
    reg_all_instances(reader, &instances);
    while (reg_instances_next(&instances, &instance)) {
        struct reg_iter checks;
        unsigned others;
        reg_instance_checks(reader, &checks, instance.node, instance.id);
        unsigned pending = count_pending_checks(&checks, &others);
        /* A cluster-owned instance is about to leave a server that only the archive has. */
        if (instance.origin != REG_ORIGIN_SYSTEM && instance.origin != REG_ORIGIN_CLUSTER) {
            reg_host_checks(reader, &checks, &instance);
            pending += count_pending_checks(&checks, &others);
        }
        count += pending > 0;
    }
    reg_iter_end(&instances);
    reg_read_end(reader);
    return count;
}
