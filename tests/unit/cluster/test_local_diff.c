/* cluster/client/local_diff.h: the decision table of state synchronization. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/client/local_diff.h"

/* How a row differs from an entry that is synced and equal on both sides. */
enum {
    NOT_LOCAL = 1 << 0,
    NOT_REMOTE = 1 << 1,
    NEVER_SYNCED = 1 << 2,
    PENDING = 1 << 3,
    STATUS_PENDING = 1 << 4,
    LATE_DEFINITION = 1 << 5,
    LATE_STATUS = 1 << 6,
    OTHER_CLUSTER = 1 << 8,
    OTHER_NODE = 1 << 9,
    RESTORED = 1 << 10,
    SERVER_BEHIND = 1 << 11,
    OTHER_NAME = 1 << 12,
    OTHER_TAGS = 1 << 13,
    TAG_OVERRIDE = 1 << 14,
    OTHER_STATUS = 1 << 15,
    OTHER_OUTPUT = 1 << 16,
    FROM_CATALOG = 1 << 17,
    FROM_FILE = 1 << 18,
    FROM_SYSTEM = 1 << 19,
    MARKED = 1 << 21,
    MARKED_EARLIER = 1 << 22
};

enum { SERVICES = LOCAL_SERVICE, CHECKS = LOCAL_CHECK, BOTH = LOCAL_SERVICE | LOCAL_CHECK };

static const struct row {
    const char *name;
    unsigned kinds;
    unsigned facts;
    enum local_action action;
} rows[] = {
    {"equal, apart from secrets", BOTH, 0, LOCAL_NONE},
    {"equal after the node was lost", BOTH, OTHER_NODE, LOCAL_NONE},
    {"absent on both sides", BOTH, NOT_LOCAL | NOT_REMOTE | PENDING, LOCAL_NONE},
    {"new", BOTH, NOT_REMOTE | NEVER_SYNCED, LOCAL_REGISTER},
    {"registered again without a change", BOTH, PENDING, LOCAL_REGISTER},
    {"another cluster", BOTH, NOT_REMOTE | OTHER_CLUSTER, LOCAL_REGISTER},
    {"the node was recreated", BOTH, NOT_REMOTE | OTHER_NODE, LOCAL_REGISTER},
    {"a snapshot was restored", BOTH, NOT_REMOTE | RESTORED, LOCAL_REGISTER},
    {"the server is behind", BOTH, NOT_REMOTE | SERVER_BEHIND, LOCAL_REGISTER},
    {"equal after a lost write", BOTH, SERVER_BEHIND, LOCAL_REGISTER},
    {"a lost write, or the catalog API", BOTH, NOT_REMOTE, LOCAL_REGISTER},
    {"a lost write after a deregistration", BOTH, NOT_REMOTE | MARKED_EARLIER, LOCAL_REGISTER},
    {"marked", BOTH, NOT_REMOTE | MARKED | OTHER_NODE | LATE_DEFINITION, LOCAL_FORGET},
    {"marked in another cluster", BOTH, NOT_REMOTE | MARKED | OTHER_CLUSTER, LOCAL_REGISTER},
    {"marked and registered again", BOTH, NOT_REMOTE | MARKED | PENDING, LOCAL_REGISTER},
    {"marked during a result", CHECKS, NOT_REMOTE | MARKED | STATUS_PENDING | LATE_STATUS,
     LOCAL_FORGET},
    {"a late deregistration", BOTH, NOT_REMOTE | LATE_DEFINITION, LOCAL_REGISTER},
    {"left over from the API", BOTH, NOT_LOCAL, LOCAL_DEREGISTER},
    {"left over from a file", BOTH, NOT_LOCAL | FROM_FILE, LOCAL_DEREGISTER},
    {"owned by the catalog", BOTH, NOT_LOCAL | FROM_CATALOG, LOCAL_NONE},
    {"owned by the servers", BOTH, NOT_LOCAL | FROM_SYSTEM, LOCAL_NONE},
    {"another definition", BOTH, OTHER_NAME, LOCAL_REGISTER},
    {"the catalog's entry with our ID", BOTH, FROM_CATALOG, LOCAL_REGISTER},
    {"other tags", SERVICES, OTHER_TAGS, LOCAL_REGISTER},
    {"overridden tags", SERVICES, OTHER_TAGS | TAG_OVERRIDE, LOCAL_ADOPT_TAGS},
    {"new local tags", SERVICES, OTHER_TAGS | TAG_OVERRIDE | PENDING, LOCAL_REGISTER},
    {"late tags", SERVICES, OTHER_TAGS | TAG_OVERRIDE | LATE_DEFINITION, LOCAL_REGISTER},
    {"a manual status", CHECKS, OTHER_STATUS, LOCAL_ADOPT_STATUS},
    {"a manual output", CHECKS, OTHER_OUTPUT, LOCAL_ADOPT_STATUS},
    {"a new result", CHECKS, OTHER_STATUS | STATUS_PENDING, LOCAL_SEND_STATUS},
    {"a new output", CHECKS, OTHER_OUTPUT | STATUS_PENDING, LOCAL_SEND_STATUS},
    {"a result that the catalog has", CHECKS, STATUS_PENDING, LOCAL_NONE},
    {"a late status", CHECKS, OTHER_STATUS | LATE_STATUS, LOCAL_SEND_STATUS},
    {"a result and a new definition", CHECKS, OTHER_STATUS | STATUS_PENDING | OTHER_NAME | PENDING,
     LOCAL_SEND_STATUS},
};

static bool has(const struct row *row, unsigned fact)
{
    return (row->facts & fact) != 0;
}

static uint8_t remote_origin(const struct row *row)
{
    if (has(row, FROM_CATALOG | FROM_SYSTEM)) {
        return has(row, FROM_CATALOG) ? REG_ORIGIN_CATALOG : REG_ORIGIN_SYSTEM;
    }
    return has(row, FROM_FILE) ? REG_ORIGIN_FILE : REG_ORIGIN_AGENT;
}

static void encode_services(const struct row *row, struct buf *local, struct buf *remote)
{
    struct reg_service service = {.id = SLICE_LIT("id"),
                                  .name = SLICE_LIT("web"),
                                  .token = SLICE_LIT("secret"),
                                  .enable_tag_override = has(row, TAG_OVERRIDE),
                                  .origin = REG_ORIGIN_AGENT};
    local_service_encode(local, &service);
    service.token.len = 0;
    service.origin = remote_origin(row);
    service.name = has(row, OTHER_NAME) ? SLICE_LIT("other") : service.name;
    service.tags.raw = has(row, OTHER_TAGS) ? SLICE_LIT("\1\0\1\0\0\0a") : service.tags.raw;
    local_service_encode(remote, &service);
}

static void encode_checks(const struct row *row, struct buf *local, struct buf *remote)
{
    struct reg_check check = {.check_id = SLICE_LIT("id"),
                              .status = SLICE_LIT("passing"),
                              .probe = {.kind = REG_PROBE_HTTP, .body = SLICE_LIT("secret")},
                              .origin = REG_ORIGIN_AGENT};
    local_check_encode(local, &check);
    check.probe = (struct reg_probe){0};
    check.origin = remote_origin(row);
    check.name = has(row, OTHER_NAME) ? SLICE_LIT("other") : check.name;
    check.status = has(row, OTHER_STATUS) ? SLICE_LIT("critical") : check.status;
    check.output = has(row, OTHER_OUTPUT) ? SLICE_LIT("text") : check.output;
    local_check_encode(remote, &check);
}

static enum local_action decide(const struct row *row, enum local_kind kind)
{
    struct buf local = BUF_INIT;
    struct buf remote = BUF_INIT;
    if (kind == LOCAL_SERVICE) {
        encode_services(row, &local, &remote);
    } else {
        encode_checks(row, &local, &remote);
    }
    struct local_entry service = {.key.kind = LOCAL_SERVICE};
    const struct local_entry entry = {.key.kind = kind,
                                      .record = {local.p, has(row, NOT_LOCAL) ? 0 : local.len},
                                      .remote = {remote.p, has(row, NOT_REMOTE) ? 0 : remote.len},
                                      .pending = has(row, PENDING),
                                      .status_pending = has(row, STATUS_PENDING),
                                      .late_definition = has(row, LATE_DEFINITION),
                                      .late_status = has(row, LATE_STATUS),
                                      .synced_index = has(row, NEVER_SYNCED) ? 0 : 50,
                                      .service = kind == LOCAL_CHECK ? &service : NULL};
    struct local_view view = {.epoch = {.cluster = {has(row, OTHER_CLUSTER)},
                                        .node_index = has(row, OTHER_NODE),
                                        .restored_index = has(row, RESTORED)},
                              .index = has(row, SERVER_BEHIND) ? 49 : 50};
    if (has(row, MARKED | MARKED_EARLIER)) {
        (void)hash_map_put(&view.marks[REG_MARK_DEREGISTERED],
                           reg_mark_entry(kind == LOCAL_SERVICE, entry.key.id),
                           has(row, MARKED) ? 51 : 50);
    }
    const enum local_action action = local_diff_entry(&entry, &view);
    hash_map_fini(&view.marks[REG_MARK_DEREGISTERED]);
    buf_fini(&local);
    buf_fini(&remote);
    return action;
}

static void each_row_gives_its_action(void **state)
{
    (void)state;
    for (const struct row *row = rows; row < rows + sizeof rows / sizeof *rows; row++) {
        for (unsigned kind = LOCAL_SERVICE; kind <= LOCAL_CHECK; kind++) {
            const enum local_action action = decide(row, (enum local_kind)kind);
            if ((row->kinds & kind) != 0 && action != row->action) {
                fail_msg("%s, kind %u: action %d, not %d", row->name, kind, (int)action,
                         (int)row->action);
            }
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(each_row_gives_its_action)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
