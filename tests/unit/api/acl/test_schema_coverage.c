/* Every stored member of a record has a row in the table of its object, so that no import or export
 * can forget it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/acl/acl_render.h"
#include "api/json/objects.h"
#include "api/json/registration.h"

enum { RECORD_MAX = 1024, PADDING_MAX = 7 };

union record {
    unsigned char bytes[RECORD_MAX];
    struct reg_node node;
    struct reg_service service;
    struct reg_check check;
    struct reg_kv kv;
    struct reg_session session;
    struct reg_prepared query;
    struct reg_acl acl;
};

enum kind { NODE, SERVICE, CHECK, KV, SESSION, QUERY, ACL, DEFINITION };

static void encode(struct buf *out, enum kind kind, const union record *record)
{
    switch (kind) {
        case NODE:
            reg_node_encode(out, &record->node);
            break;
        case SERVICE:
            reg_service_encode(out, &record->service);
            break;
        case CHECK:
            reg_check_encode(out, &record->check);
            break;
        case KV:
            reg_kv_encode(out, &record->kv);
            break;
        case SESSION:
            reg_session_encode(out, &record->session);
            break;
        case QUERY:
            reg_prepared_encode(out, &record->query);
            break;
        case ACL:
            reg_acl_encode(out, &record->acl);
            break;
        case DEFINITION: /* it is stored as the text that its table renders */
            break;
    }
}

static size_t size_of_type(const struct schema_field *field)
{
    static const size_t sizes[SCHEMA_OPAQUE] = {
        [SCHEMA_BOOL] = 1, [SCHEMA_SWITCH] = 1,   [SCHEMA_I32] = 4, [SCHEMA_I64] = 8,
        [SCHEMA_U64] = 8,  [SCHEMA_DURATION] = 8, [SCHEMA_TIME] = 8};
    if (field->type == SCHEMA_OPAQUE) {
        return field->size;
    }
    return field->type <= SCHEMA_TUPLES ? sizeof(struct slice) : sizes[field->type];
}

/* Marks the bytes of the rows that have none of the flags in @skipped. */
static void mark_rows(const struct schema_field *table, unsigned skipped, bool covered[RECORD_MAX])
{
    for (const struct schema_field *field = table; field->name != NULL; field++) {
        if (field->size != size_of_type(field)) {
            fail_msg("the row %s has another type than its member", field->name);
        }
        if (field->type == SCHEMA_OBJECT) {
            mark_rows(field->nested, skipped, covered);
        } else if ((field->flags & skipped) == 0) {
            memset(covered + field->offset, true, field->size);
        }
    }
}

/* A small member can hide in what looks like padding, but then it changes the stored form. */
static bool byte_is_stored(enum kind kind, size_t offset)
{
    union record record = {.bytes = {0}};
    struct buf before = BUF_INIT;
    struct buf after = BUF_INIT;
    encode(&before, kind, &record);
    record.bytes[offset] = 1;
    encode(&after, kind, &record);
    const bool differs = !slice_eq(buf_slice(&before), buf_slice(&after));
    buf_fini(&before);
    buf_fini(&after);
    return differs;
}

/* Returns the offset of the first stored member that is not @covered, or @size. */
static size_t find_gap(enum kind kind, size_t size, const bool covered[RECORD_MAX])
{
    for (size_t start = 0; start < size; start++) {
        size_t end = start;
        while (end < size && !covered[end]) {
            end++;
        }
        if (end - start > PADDING_MAX || (end > start && byte_is_stored(kind, start))) {
            return start;
        }
    }
    return size;
}

static void each_stored_member_has_a_row(void **state)
{
    static const struct {
        const char *name;
        size_t size;
        const struct schema_field *table;
    } records[] = {
        [NODE] = {"reg_node", sizeof(struct reg_node), node_schema},
        [SERVICE] = {"reg_service", sizeof(struct reg_service), service_schema},
        [CHECK] = {"reg_check", sizeof(struct reg_check), check_schema},
        [KV] = {"reg_kv", sizeof(struct reg_kv), kv_schema},
        [SESSION] = {"reg_session", sizeof(struct reg_session), session_schema},
        [QUERY] = {"reg_prepared", sizeof(struct reg_prepared), query_schema},
        [ACL] = {"reg_acl", sizeof(struct reg_acl), NULL},
        [DEFINITION] = {"define_catalog_probe", sizeof(struct define_catalog_probe),
                        definition_schema},
    };
    (void)state;
    for (unsigned kind = NODE; kind <= DEFINITION; kind++) {
        bool covered[RECORD_MAX] = {false};
        for (unsigned acl = REG_ACL_TOKEN; acl <= REG_ACL_BINDING; acl++) {
            mark_rows(kind == ACL ? acl_schema_of((enum reg_acl_kind)acl) : records[kind].table, 0,
                      covered);
        }
        const size_t gap = find_gap((enum kind)kind, records[kind].size, covered);
        if (gap < records[kind].size) {
            fail_msg("the member at offset %zu of struct %s has no row", gap, records[kind].name);
        }
    }
}

static void a_missing_row_is_found(void **state)
{
    (void)state;
    for (const struct schema_field *field = service_schema; field->name != NULL; field++) {
        bool covered[RECORD_MAX] = {false};
        mark_rows(service_schema, 0, covered);
        memset(covered + field->offset, false, field->size);
        const size_t gap = find_gap(SERVICE, sizeof(struct reg_service), covered);
        assert_int_equal(gap < sizeof(struct reg_service), field->size > 0);
    }
}

static void each_shape_of_an_instance_has_the_same_members(void **state)
{
    bool shown[RECORD_MAX] = {false};
    bool flat[RECORD_MAX] = {false};
    bool of_agent[RECORD_MAX] = {false};
    (void)state;
    mark_rows(service_schema, SCHEMA_NOT_SHOWN, shown);
    mark_rows(flat_service_schema, 0, flat);
    mark_rows(agent_service_schema, 0, of_agent);
    memset(of_agent + offsetof(struct reg_service, create_index), true, 2 * sizeof(uint64_t));
    assert_memory_equal(flat, shown, sizeof(struct reg_service));
    assert_memory_equal(of_agent, shown, sizeof(struct reg_service));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_stored_member_has_a_row),
        cmocka_unit_test(a_missing_row_is_found),
        cmocka_unit_test(each_shape_of_an_instance_has_the_same_members),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
