/* The responses of Consul that a live migration reads. The first byte selects the kind. Every
 * record must be one that the store can decode, and a node must equal itself in each view. */
#include <assert.h>

#include "api/migration/consul_base.h"
#include "api/migration/consul_json.h"
#include "api/migration/node_content.h"
#include "registry/acl/acl_object.h"
#include "registry/prepared/prepared.h"
#include "tests/fuzz/quiet.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int on_record(void *arg, const char *table, struct slice record)
{
    struct reg_acl object;
    struct reg_prepared query;
    (void)arg;
    assert(strcmp(table, "acl") != 0 || reg_acl_decode(record, &object) == 0);
    assert(strcmp(table, "queries") != 0 || reg_prepared_decode(record, &query) == 0);
    return 0;
}

static void read_object(enum consul_record_type type, struct slice text)
{
    static const char salt[REG_ACL_SALT];
    struct errmsg e;
    (void)consul_json_convert(&(struct consul_import_options){.salt = salt}, type, text,
                              &(struct consul_json_sink){on_record, NULL}, &e); /* it may fail */
}

static int on_put(void *arg, const struct reg_register *change)
{
    reg_command_register(arg, change);
    return 0;
}

static int on_remove(void *arg, const struct reg_deregister *change)
{
    reg_command_deregister(arg, change);
    return 0;
}

static void read_node(enum node_view view, struct slice text)
{
    static const struct node_content nothing;
    struct node_content node = {.exists = false};
    struct buf commands = BUF_INIT;
    const struct node_changes changes = {on_put, on_remove, &commands};
    struct errmsg e;
    if (node_content_parse(&node, view, text, &e) == 0 && node.exists) {
        assert(node_content_compare(&node, &node, &changes) == 0 && commands.len == 0);
        assert(node_content_compare(&node, &nothing, &changes) == 0 && commands.len > 0);
    }
    buf_fini(&commands);
    node_content_fini(&node);
}

static void read_state(struct slice state)
{
    struct consul_base base = {.bootstrap_index = 0};
    const struct archive_consul_state *input = consul_base_input(&base);
    struct errmsg e;
    input->feed(input->arg, state);
    if (input->end(input->arg, &(struct archive_meta){.index = 1}, &e) == 0) {
        assert(base.records.len <= state.len);
    }
    consul_base_fini(&base);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const enum consul_record_type objects[] = {CONSUL_TOKEN,        CONSUL_POLICY,
                                                      CONSUL_ROLE,         CONSUL_AUTH_METHOD,
                                                      CONSUL_BINDING_RULE, CONSUL_QUERY};
    enum { OBJECTS = sizeof objects / sizeof objects[0], VIEWS = NODE_VIEW_EXPORTED + 1 };
    if (size == 0) {
        return 0;
    }
    const unsigned kind = data[0] % (OBJECTS + VIEWS + 1);
    const struct slice rest = slice_of((const char *)data + 1, size - 1);
    quiet();
    if (kind < OBJECTS) {
        read_object(objects[kind], rest);
    } else if (kind < OBJECTS + VIEWS) {
        read_node((enum node_view)(kind - OBJECTS), rest);
    } else {
        read_state(rest);
    }
    return 0;
}
