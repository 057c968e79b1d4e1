/* The messages between datacenters. The first byte selects the decoder. Whatever it accepts is used
 * as a server uses it, and must not end the process. */
#include <assert.h>
#include <stdlib.h>

#include "cluster/federation/acl_adoption.h"
#include "cluster/federation/directory.h"
#include "cluster/federation/fallback_protocol.h"
#include "cluster/federation/keyring_protocol.h"
#include "dns/forward/wan_query.h"
#include "registry/prepared/prepared_run.h"
#include "registry/routes/route_fallback.h"
#include "tests/fuzz/quiet.h"
#include "tests/support/store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_membership(struct slice bytes)
{
    struct directory directory = {.self.server = {.datacenter = "dc1", .name = "self"}};
    struct reg_datacenter datacenters[REG_DATACENTERS_MAX];
    struct wan_hello hello;
    struct wan_status status;
    struct rd in = rd_of(bytes);
    struct wan_member *member = wan_hello_decode(rd_bytes(&in), &hello) == 0
                                    ? directory_admit(&directory, &hello, NULL)
                                    : NULL;
    if (member != NULL && wan_status_decode(rd_bytes(&in), &status) == 0) {
        directory_hear(&directory, member, &status, 1);
        (void)directory_forget(&directory, rd_bytes(&in));
    }
    directory_decode(&directory, bytes);
    directory_sweep(&directory);
    directory_choose_targets(&directory);
    assert(directory_datacenters(&directory, datacenters) <= directory.members.len);
    directory_fini(&directory);
}

static void read_requests(struct test_store *store, struct slice bytes)
{
    struct acl_diff_request acls;
    struct fallback_request fallback;
    struct reg_keyring change;
    struct reg_keyring keys;
    struct buf response = BUF_INIT;
    if (keyring_result_decode(bytes, &keys) == 0 && keyring_request_decode(bytes, &change) == 0) {
        (void)keyring_judge_step(&change, &keys);
    }
    if (acl_diff_request_decode(bytes, &acls) == 0) {
        reg_read_begin(store->rd);
        (void)acl_diff_respond(store->rd, &acls, &response);
        reg_read_end(store->rd);
    }
    if (fallback_request_decode(bytes, &fallback) == 0) {
        (void)fallback_respond(store->rd, NULL, "dc1", &fallback, &response);
    }
    buf_fini(&response);
}

static void read_acl_response(struct test_store *store, struct slice bytes)
{
    struct acl_diff_plan plan;
    struct buf command = BUF_INIT;
    reg_read_begin(store->rd);
    int rc = acl_diff_plan(store->rd, bytes, 0, 0, &plan);
    if (rc == 0) {
        const struct federation_settings settings = {.primary_datacenter = "dc1"};
        rc = acl_adoption_plan(store->rd, &settings, &plan, NULL);
    }
    reg_read_end(store->rd);
    for (struct rd in = rd_of(buf_slice(&plan.commands)); rc == 0 && rd_left(&in) > 0;) {
        buf_add_slice(&command, rd_bytes(&in));
        const int status = test_store_apply(store, &command, 0).status;
        assert(status == 0);
    }
    buf_fini(&command);
    acl_diff_plan_fini(&plan);
}

static void read_fallback(struct slice bytes)
{
    struct rj_value list;
    struct route_fallback_instance instance;
    struct route_list routes = {.routes = {0}};
    struct route_sets sets = {0};
    route_fallback_read_sets(bytes, &routes, &sets);
    assert(sets.len <= ROUTE_FALLBACK_INSTANCES_MAX);
    route_list_fini(&routes);
    vector_fini(&sets);
    if (!rj_member(bytes, "Instances", &list) || list.type != RJ_ARRAY) {
        return;
    }
    for (int is_named = 0; is_named < 2; is_named++) {
        const struct slice name = is_named ? SLICE_LIT("a") : slice_of(NULL, 0);
        for (struct rj_iter all = rj_iter(&list);
             route_fallback_next(&all, name, name, &instance);) {
            assert(instance.port > 0 && instance.port <= UINT16_MAX);
        }
    }
}

static void read_dns_query(struct test_store *store, struct slice bytes)
{
    struct wan_query message;
    struct reg_prepared query;
    struct reg_service instance;
    struct reg_node node;
    struct reg_iter instances;
    if (!wan_query_decode(bytes, &message) ||
        reg_prepared_decode(message.definition, &query) != 0) {
        return;
    }
    reg_read_begin(store->rd);
    for (reg_instances(store->rd, &instances, query.service);
         reg_instances_next(&instances, &instance);) {
        (void)reg_prepared_takes(store->rd, &query, &instance, &node);
    }
    reg_iter_end(&instances);
    reg_read_end(store->rd);
}

/* It is only read, so all inputs share it. */
static struct test_store catalog;

static void close_catalog(void)
{
    test_store_close(&catalog);
}

static struct test_store *open_catalog(void)
{
    if (catalog.rd == NULL) {
        test_store_open(&catalog);
        (void)test_node(&catalog, "n", "192.0.2.1");
        (void)test_service(&catalog, "n", "web", "web", "", 80, NULL, "passing");
        (void)atexit(close_catalog);
    }
    return &catalog;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    enum { MEMBERSHIP, FALLBACK, REQUESTS, ACL_RESPONSE, DNS_QUERY, KINDS };
    if (size == 0) {
        return 0;
    }
    const unsigned kind = data[0] % KINDS;
    const struct slice bytes = slice_of((const char *)data + 1, size - 1);
    quiet();
    if (kind == MEMBERSHIP) {
        read_membership(bytes);
    } else if (kind == FALLBACK) {
        read_fallback(bytes);
    } else if (kind == REQUESTS) {
        read_requests(open_catalog(), bytes);
    } else if (kind == DNS_QUERY) {
        read_dns_query(open_catalog(), bytes);
    } else {
        struct test_store store = {.history_bytes = 0};
        test_store_open(&store);
        read_acl_response(&store, bytes);
        test_store_close(&store);
    }
    return 0;
}
