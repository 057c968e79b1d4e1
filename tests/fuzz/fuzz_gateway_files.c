/* Reads arbitrary bytes as a gateway policy, as a traffic split and as a file for -merge. */
#include <assert.h>

#include "api/gateways/gateway_policy.h"
#include "cli/gateway/own_config.h"
#include "registry/routes/route_split.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A valid policy must apply to any route. */
static void apply_policy(struct slice text)
{
    struct gateway_policy policy;
    struct buf list = BUF_INIT;
    struct reg_list_builder builder;
    reg_list_begin(&builder, &list);
    reg_list_add(&builder, SLICE_LIT("n"));
    reg_list_add(&builder, SLICE_LIT("12"));
    const struct reg_list meta = reg_list_end(&builder);
    const struct reg_route route = {
        .service = SLICE_LIT("a"), .path = SLICE_LIT("/a"), .labels = meta};
    const struct policy_subject subject = {&route, meta, SLICE_LIT("edge")};
    json_t *settings = json_object();
    const bool valid = gateway_policy_parse(&policy, text, NULL) == 0;
    for (size_t i = 0; valid && i < policy.n_rules; i++) {
        const char *bad_key = NULL;
        const char *section = policy_rule_matches(&policy.rules[i], &subject) ? "APISIX" : "Kong";
        const int rc = policy_rule_apply(&policy.rules[i], section, meta, settings, &bad_key);
        assert(rc == 0);
    }
    json_decref(settings);
    gateway_policy_fini(&policy);
    buf_fini(&list);
}

/* The generated route must survive, whether or not the merge succeeds. */
static void merge_into(struct slice own, const char *generated)
{
    struct buf text = BUF_INIT;
    buf_add_str(&text, generated);
    (void)own_config_merge_text(own, &text, NULL);
    assert(memmem(text.p, text.len, "generated", strlen("generated")) != NULL);
    buf_fini(&text);
}

/* A valid split must have a stored form that is read as the same split. */
static void store_split(struct slice text)
{
    struct route_split split = {.n_groups = 0};
    struct route_split again = {.n_groups = 0};
    struct buf stored = BUF_INIT;
    if (route_split_parse(text, &split, NULL) != 0) {
        return;
    }
    route_split_encode(&stored, &split);
    assert(route_split_is_value(text));
    const int rc = route_split_parse(buf_slice(&stored), &again, NULL);
    assert(rc == 0 && again.n_groups == split.n_groups);
    for (unsigned i = 0; i < split.n_groups; i++) {
        assert(again.groups[i].percent == split.groups[i].percent);
        assert(strcmp(again.groups[i].tag, split.groups[i].tag) == 0);
    }
    buf_fini(&stored);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice text = slice_of((const char *)data, size);
    apply_policy(text);
    store_split(text);
    merge_into(text, "routes:\n  - id: generated\n#END\n");
    merge_into(text, "{\"routes\":[{\"id\":\"generated\"}]}");
    return 0;
}
