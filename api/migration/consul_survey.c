/* Consul writes its sessions before its keys, so the holder of a lock is known at the key. */
#include "api/migration/consul_survey.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "api/json/registration.h"
#include "api/migration/consul_fields.h"
#include "base/hash.h"
#include "base/vector.h"
#include "registry/acl/acl_object.h"
#include "registry/acl/acl_rules.h"
#include "registry/operator/migration.h"
#include "registry/query/members.h"

enum { EXAMPLES_MAX = 5, NAME_SHOWN_MAX = 128, DEFAULT_VALUE_SIZE_MAX = 512 * 1024 };

static const struct {
    const char *subject;
    const char *advice;
    bool lists_all; /* the move drops or changes each of these instances */
} TOPICS[SURVEY_TOPICS] = {
    [SURVEY_NAME_CONFLICTS] = {"Nodes with the name of a Rollcall server",
                               "Their instances would get that server's address. Unless it is the "
                               "same host, give the server another node_name",
                               false},
    [SURVEY_MESH_SERVICES] = {"Service mesh instances",
                              "Rollcall has no service mesh, so they would stop working", true},
    [SURVEY_REFUSED_SERVICES] = {"Instances that Rollcall would refuse to register",
                                 "Change their definitions before the move", true},
    [SURVEY_DOCKER_CHECKS] = {"Docker checks",
                              "Rollcall does not run them. Replace them with another type", true},
    [SURVEY_SCRIPT_CHECKS] = {"Script checks",
                              "They run only on an agent that enables script checks", false},
    [SURVEY_LOCK_HOLDERS] = {"Nodes that hold locks",
                             "Consul releases these locks when it sees the node's agent stop. Save "
                             "the snapshot before you stop the agents",
                             false},
    [SURVEY_FAILED_NODES] = {"Nodes whose agent has failed",
                             "They stay critical until a Rollcall agent claims them", false},
    [SURVEY_SERVER_SERVICES] = {"Instances on Consul's servers",
                                "These hosts cannot be moved. Register the instances with Rollcall "
                                "before the take-over",
                                true},
    [SURVEY_LARGE_VALUES] = {"Keys above Rollcall's limits.kv_max_value_size",
                             "Writes of such values fail with 413. Raise the limit on Rollcall's "
                             "servers and agents",
                             false},
    [SURVEY_SESSION_RULES] = {"Policies with a session rule for one node",
                              "During a live migration, a moved host is NODE-rollcall in Consul. "
                              "Add a rule for that name, or use session_prefix",
                              false},
};

static uint64_t survey_names_max(enum survey_topic topic)
{
    return TOPICS[topic].lists_all ? CONSUL_NAMES_MAX : EXAMPLES_MAX;
}

/* Notes a finding on @node. @name identifies an instance or a check, or is empty. */
static void survey_note(struct consul_survey *survey,
                        enum survey_topic topic,
                        struct slice node,
                        struct slice name)
{
    struct survey_finding *finding = &survey->findings[topic];
    if (finding->count++ >= survey_names_max(topic)) {
        return;
    }
    node.len = MIN(node.len, (size_t)NAME_SHOWN_MAX);
    name.len = MIN(name.len, (size_t)NAME_SHOWN_MAX);
    buf_printf(&finding->examples, "%s%.*s%s%.*s", finding->count > 1 ? ", " : "", SLICE_ARGS(name),
               name.len > 0 ? " on " : "", SLICE_ARGS(node));
}

static int survey_node(struct consul_survey *survey, struct slice row)
{
    struct reg_node node;
    const int rc = reg_node_decode(row, &node);
    survey->counts[SURVEY_NODES]++;
    if (rc == 0 && reg_list_has(survey->servers, node.name, true)) {
        survey_note(survey, SURVEY_NAME_CONFLICTS, node.name, slice_of(NULL, 0));
    }
    return rc;
}

/* Validates @s as its next registration would. */
static void survey_registration(struct consul_survey *survey, const struct reg_service *s)
{
    struct fields scratch = {.invalid = NULL};
    const struct decode_memory memory = fields_memory(&scratch);
    const struct define_service body = {.kind = s->kind,
                                        .id = s->id,
                                        .name = s->name,
                                        .address = s->address,
                                        .tags = s->tags,
                                        .meta = s->meta,
                                        .tagged = s->tagged,
                                        .port = s->port};
    struct reg_service defined;
    struct reg_check *checks;
    unsigned n_checks;
    struct define_error why;
    const int rc = s->origin == REG_ORIGIN_CATALOG
                       ? define_catalog_service(&memory, &body, s->node, &defined, &why)
                       : define_agent_service(&memory, &(struct define_rules){.files = true}, &body,
                                              &defined, &checks, &n_checks, &why);
    if (rc != 0) {
        struct survey_finding *finding = &survey->findings[SURVEY_REFUSED_SERVICES];
        survey_note(survey, SURVEY_REFUSED_SERVICES, s->node, s->id);
        if (finding->count <= CONSUL_NAMES_MAX) {
            buf_printf(&finding->examples, ": %s", why.text.text);
        }
    }
    fields_reset(&scratch);
}

static int survey_service(struct consul_survey *survey, struct slice row)
{
    struct reg_service service;
    const int rc = reg_service_decode(row, &service);
    survey->counts[SURVEY_INSTANCES]++;
    if (rc == 0) {
        survey_registration(survey, &service);
    }
    if (rc == 0 && (service.kind.len > 0 || service.connect.len > 0)) {
        survey_note(survey, SURVEY_MESH_SERVICES, service.node, service.id);
    }
    if (rc == 0 && reg_list_has(survey->consul_servers, service.node, true)) {
        survey_note(survey, SURVEY_SERVER_SERVICES, service.node, service.id);
    }
    return rc;
}

static int survey_check(struct consul_survey *survey, struct slice row)
{
    struct reg_check check;
    const int rc = reg_check_decode(row, &check);
    survey->counts[SURVEY_CHECKS]++;
    if (rc != 0) {
        return rc;
    }
    if (slice_is(check.type, "docker")) {
        survey_note(survey, SURVEY_DOCKER_CHECKS, check.node, check.check_id);
    } else if (slice_is(check.type, "script")) {
        survey_note(survey, SURVEY_SCRIPT_CHECKS, check.node, check.check_id);
    } else if (slice_is(check.check_id, REG_SERF_HEALTH) &&
               reg_status_of(check.status) == REG_CRITICAL) {
        survey_note(survey, SURVEY_FAILED_NODES, check.node, slice_of(NULL, 0));
    }
    return 0;
}

static int survey_session(struct consul_survey *survey, struct slice row)
{
    struct reg_session session;
    const int rc = reg_session_decode(row, &session);
    survey->counts[SURVEY_SESSIONS]++;
    if (rc != 0) {
        return rc;
    }
    (void)hash_map_put(&survey->sessions, hash64(HASH64_INIT, session.id),
                       survey->session_nodes.len);
    buf_put_bytes(&survey->session_nodes, session.node);
    return survey->sessions.failed || !buf_ok(&survey->session_nodes) ? E_NOMEM : 0;
}

static int survey_kv(struct consul_survey *survey, struct slice row)
{
    struct reg_kv entry;
    const int rc = reg_kv_decode(row, &entry);
    survey->counts[SURVEY_KEYS]++;
    if (rc == 0 && entry.value.len > (survey->value_size_max != 0 ? survey->value_size_max
                                                                  : DEFAULT_VALUE_SIZE_MAX)) {
        survey_note(survey, SURVEY_LARGE_VALUES, entry.key, slice_of(NULL, 0));
    }
    if (rc != 0 || entry.session.len == 0) {
        return rc;
    }
    const uint64_t *offset = hash_map_find(&survey->sessions, hash64(HASH64_INIT, entry.session));
    if (offset == NULL) {
        return 0;
    }
    struct rd nodes = rd_of(buf_slice(&survey->session_nodes));
    (void)rd_raw(&nodes, *offset); /* skips the earlier names */
    const struct slice node = rd_bytes(&nodes);
    if (hash_map_put(&survey->lock_holders, hash64(HASH64_INIT, node), 0)) {
        survey_note(survey, SURVEY_LOCK_HOLDERS, node, slice_of(NULL, 0));
    }
    return survey->lock_holders.failed ? E_NOMEM : 0;
}

static int survey_query(struct consul_survey *survey, struct slice row)
{
    (void)row;
    survey->counts[SURVEY_QUERIES]++;
    return 0;
}

/* Returns true if @text grants sessions on a node, but not on its exported name. */
static bool survey_has_session_rule(struct slice text)
{
    struct acl_rules rules = ACL_RULES_INIT;
    struct errmsg ignored;
    struct acl *acl = acl_rules_parse(text, &rules, &ignored) == 0 ? acl_new(&rules, false) : NULL;
    struct acl_rule *all = acl != NULL && rules.n > 0 ? calloc(rules.n, sizeof *all) : NULL;
    struct buf name = BUF_INIT;
    bool found = false;
    if (all != NULL) {
        acl_rules_sorted(&rules, all);
    }
    for (unsigned i = 0; all != NULL && !found && i < rules.n; i++) {
        struct slice node = all[i].name;
        if (all[i].resource == ACL_SESSION && !all[i].prefix && all[i].access == ACL_WRITE &&
            !migration_strip_suffix(&node)) {
            buf_reset(&name);
            buf_printf(&name, "%.*s" MIGRATION_NODE_SUFFIX, SLICE_ARGS(node));
            found = !acl_check(acl, ACL_SESSION, buf_slice(&name), ACL_WRITE);
        }
    }
    buf_fini(&name);
    free(all);
    acl_free(acl);
    acl_rules_fini(&rules);
    return found;
}

static int survey_acl(struct consul_survey *survey, struct slice row)
{
    static const enum survey_count counts[] = {[REG_ACL_TOKEN] = SURVEY_TOKENS,
                                               [REG_ACL_POLICY] = SURVEY_POLICIES,
                                               [REG_ACL_ROLE] = SURVEY_ROLES,
                                               [REG_ACL_METHOD] = SURVEY_AUTH_METHODS,
                                               [REG_ACL_BINDING] = SURVEY_BINDING_RULES};
    struct reg_acl object;
    const int rc = reg_acl_decode(row, &object);
    if (rc == 0 && object.kind >= REG_ACL_TOKEN && object.kind <= REG_ACL_BINDING) {
        survey->counts[counts[object.kind]]++;
    }
    if (rc == 0 && object.kind == REG_ACL_POLICY && survey_has_session_rule(object.rules)) {
        survey_note(survey, SURVEY_SESSION_RULES, object.name, slice_of(NULL, 0));
    }
    return rc;
}

static int survey_on_header(void *arg, const struct state_header *header, struct slice body)
{
    struct consul_survey *survey = arg;
    (void)body;
    survey->header = *header;
    return 0;
}

static int survey_on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    static const struct {
        const char *table;
        int (*examine)(struct consul_survey *survey, struct slice row);
    } tables[] = {{"nodes", survey_node}, {"services", survey_service}, {"checks", survey_check},
                  {"kv", survey_kv},      {"sessions", survey_session}, {"queries", survey_query},
                  {"acl", survey_acl}};
    struct consul_survey *survey = arg;
    (void)key;
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        if (strcmp(survey->header.tables[table - 1], tables[i].table) == 0) {
            return tables[i].examine(survey, value);
        }
    }
    return 0;
}

struct state_visitor consul_survey_visitor(struct consul_survey *survey)
{
    return (struct state_visitor){survey_on_header, survey_on_row, survey};
}

void consul_survey_report(const struct consul_survey *survey, struct consul_report *report)
{
    for (unsigned i = 0; i < SURVEY_TOPICS; i++) {
        const struct survey_finding *finding = &survey->findings[i];
        const struct slice examples = buf_slice(&finding->examples);
        if (finding->count > 0) {
            struct buf text = BUF_INIT;
            buf_printf(&text, "%s: %" PRIu64 " (%.*s%s). %s", TOPICS[i].subject, finding->count,
                       SLICE_ARGS(examples), finding->count > survey_names_max(i) ? ", ..." : "",
                       TOPICS[i].advice);
            consul_report_warn_in_full(report, buf_slice(&text));
            buf_fini(&text);
        }
    }
}

void consul_survey_fini(struct consul_survey *survey)
{
    for (unsigned i = 0; i < SURVEY_TOPICS; i++) {
        buf_fini(&survey->findings[i].examples);
    }
    hash_map_fini(&survey->sessions);
    hash_map_fini(&survey->lock_holders);
    buf_fini(&survey->session_nodes);
}
