/* A reload has the same result as a fresh start, and its prepare phase changes nothing.
 *
 * The tests run a real daemon of each role without ports, and take the settings from the rows. The
 * linker passes the calls that configure a component through the functions below, which record
 * their arguments. A new row needs no edit here, unless it reaches its component by a new call. */
#include <fnmatch.h>
#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "agent/config/loader.h"
#include "agent/daemon/state.h"
#include "agent/peer_admission.h"
#include "agent/reconciler/definitions_sync.h"
#include "agent/settings/setting.h"
#include "base/tls/tls_self_check.h"
#include "registry/storage/selftest.h"

#define REAL(function) extern __typeof__(function) real_##function __asm__("__real_" #function)
#define WRAP(function) \
    REAL(function);    \
    __typeof__(function) wrap_##function __asm__("__wrap_" #function)

/* ---- the values that the components have received ---- */

enum record {
    DNS,
    RATES,
    CONNECTIONS,
    FAILURE_TIMEOUT,
    FINALIZE,
    ADMISSION,
    NODE,
    DEFINITIONS,
    WATCHES,
    RECORDS
};
static struct buf records[RECORDS];

enum { IDENTITIES_MAX = 64 };
static struct {
    const struct tls_identity *identity;
    char text[512];
} tls_records[IDENTITIES_MAX];

/* The checks of the prepare phase fail when this count reaches 0. If it is negative, none fails. */
static int checks_until_failure = -1;

static int inject_failure(struct errmsg *e)
{
    const int remaining = checks_until_failure;
    checks_until_failure = remaining > 0 ? remaining - 1 : -1;
    return remaining == 0 ? err_set(e, E_INVAL, "injected failure") : 0;
}

static struct buf *new_record(enum record record)
{
    records[record].len = 0;
    return &records[record];
}

/* Appends the rows of @part, which is a copy of the struct at @offset in struct config. */
static void describe_rows(struct buf *out, const void *part, size_t offset, size_t size)
{
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        if (s->offset >= offset && s->offset < offset + size) {
            buf_printf(out, "%s=", s->name);
            setting_format(out, s, (const char *)part + (s->offset - offset));
            buf_add_char(out, '\n');
        }
    }
}
#define DESCRIBE(out, part, member) \
    describe_rows(out, part, offsetof(struct config, member), sizeof *(part))

/* It would fork once for each start. */
WRAP(selftest_lmdb);
int wrap_selftest_lmdb(const char *dir, struct errmsg *e)
{
    (void)dir;
    (void)e;
    return 0;
}

WRAP(serve_probe);
int wrap_serve_probe(const struct serve_options *o, struct errmsg *e)
{
    (void)o;
    (void)e;
    return 0;
}

WRAP(serve_open);
int wrap_serve_open(struct serve **out, const struct serve_options *o, struct errmsg *e)
{
    static const struct addresses none = {.n = 0};
    struct serve_options without_ports = *o;
    memset(without_ports.ports, 0, sizeof without_ports.ports);
    without_ports.dns = &none;
    DESCRIBE(new_record(DNS), &o->dns_options.settings, dns);
    return real_serve_open(out, &without_ports, e);
}

WRAP(serve_accepts_dns);
int wrap_serve_accepts_dns(const struct serve *s, const struct dns_options *o, struct errmsg *e)
{
    const int rc = inject_failure(e);
    return rc != 0 ? rc : real_serve_accepts_dns(s, o, e);
}

WRAP(serve_set_dns);
void wrap_serve_set_dns(struct serve *s, const struct dns_options *o)
{
    DESCRIBE(new_record(DNS), &o->settings, dns);
    real_serve_set_dns(s, o);
}

WRAP(request_limits_set);
void wrap_request_limits_set(struct request_limits *l, const struct request_limits_options *o)
{
    DESCRIBE(new_record(RATES), o, rate_limits);
    buf_printf(&records[RATES], "enforcing=%d\n", o->enforcing);
    real_request_limits_set(l, o);
}

WRAP(clients_allow);
void wrap_clients_allow(struct clients *c, unsigned busy_max)
{
    buf_printf(new_record(CONNECTIONS), "connections=%u\n", busy_max);
    real_clients_allow(c, busy_max);
}

WRAP(agent_listener_set_failure_timeout);
void wrap_agent_listener_set_failure_timeout(struct agent_listener *listener, uint32_t timeout_ms)
{
    buf_printf(new_record(FAILURE_TIMEOUT), "failure_timeout=%u\n", timeout_ms);
    real_agent_listener_set_failure_timeout(listener, timeout_ms);
}

WRAP(peer_admission_new);
struct peer_admission *wrap_peer_admission_new(const struct peer_admission_options *o)
{
    buf_printf(new_record(ADMISSION), "admits=%d\n", o->config->allow_unauthenticated_peers);
    return real_peer_admission_new(o);
}

WRAP(peer_admission_reload);
void wrap_peer_admission_reload(struct peer_admission *a, const struct config *c)
{
    buf_printf(new_record(ADMISSION), "admits=%d\n", c->allow_unauthenticated_peers);
    real_peer_admission_reload(a, c);
}

WRAP(repl_start);
int wrap_repl_start(struct repl **out, const struct repl_options *options, struct errmsg *e)
{
    buf_printf(new_record(FINALIZE), "finalize=%u\n", options->auto_finalize_s);
    return real_repl_start(out, options, e);
}

WRAP(repl_set_auto_finalize);
void wrap_repl_set_auto_finalize(struct repl *repl, uint32_t delay_s)
{
    buf_printf(new_record(FINALIZE), "finalize=%u\n", delay_s);
    real_repl_set_auto_finalize(repl, delay_s);
}

static void record_definitions(const struct config *c)
{
    struct buf *out = new_record(DEFINITIONS);
    for (size_t i = 0; i < c->definitions.n; i++) {
        buf_printf(out, "definition=%s\n", c->definitions.items[i].text);
    }
}

static void record_catalog(const struct config *c)
{
    DESCRIBE(new_record(NODE), &c->node_meta, node_meta);
    record_definitions(c);
}

WRAP(reconciler_new);
int wrap_reconciler_new(struct reconciler **out,
                        const struct reconciler_options *o,
                        struct errmsg *e)
{
    record_catalog(o->config);
    return real_reconciler_new(out, o, e);
}

WRAP(reconciler_reload);
int wrap_reconciler_reload(struct reconciler *r, const struct config *config, struct errmsg *e)
{
    record_catalog(config);
    return real_reconciler_reload(r, config, e);
}

WRAP(client_node_new);
struct client_node *wrap_client_node_new(const struct config *c,
                                         const char *node_id,
                                         struct address_monitor *address)
{
    DESCRIBE(new_record(NODE), &c->node_meta, node_meta);
    return real_client_node_new(c, node_id, address);
}

WRAP(client_node_set_config);
void wrap_client_node_set_config(struct client_node *node, const struct config *c)
{
    DESCRIBE(new_record(NODE), &c->node_meta, node_meta);
    real_client_node_set_config(node, c);
}

/* On a server, the reconciler's thread also calls this function. */
WRAP(definitions_sync);
int wrap_definitions_sync(const struct config *c,
                          const char *node,
                          struct reg *store,
                          struct reg_proposer *proposer,
                          bool *written,
                          struct errmsg *e)
{
    if (!c->server) {
        record_definitions(c);
    }
    return real_definitions_sync(c, node, store, proposer, written, e);
}

/* It would wait for a server. */
WRAP(cluster_client_connect);
void wrap_cluster_client_connect(struct cluster_client *client, unsigned wait_ms)
{
    (void)client;
    (void)wait_ms;
}

/* No watch runs, because the daemon has no port. */
WRAP(watches_set);
int wrap_watches_set(struct watches *w, const struct watch_definitions *d, struct errmsg *e)
{
    (void)w;
    (void)e;
    buf_printf(new_record(WATCHES), "watches=%zu\n", d->n);
    return 0;
}

static size_t tls_record_index(const struct tls_identity *identity)
{
    size_t i = 0;
    while (tls_records[i].identity != identity && tls_records[i].identity != NULL) {
        assert_true(++i < IDENTITIES_MAX);
    }
    return i;
}

static void record_tls(const struct tls_identity *identity, const struct tls_settings *s)
{
    const size_t i = tls_record_index(identity);
    tls_records[i].identity = identity;
    (void)snprintf(tls_records[i].text, sizeof tls_records[i].text,
                   "tls=%s,%s,%s,%s,%s,%s,%s,%s,%d,%d,%d\n", s->ca_file, s->ca_path, s->cert_file,
                   s->key_file, s->ciphers, s->curves, s->peer_name != NULL ? s->peer_name : "",
                   s->alpn != NULL ? s->alpn : "", s->tls13, s->verify_incoming,
                   s->verify_outgoing);
}

/* The configured files do not exist, so every identity gets empty settings. */
static bool is_starting;
static const struct tls_settings empty_tls;

WRAP(tls_identity_new);
int wrap_tls_identity_new(struct tls_identity **out, const struct tls_settings *s, struct errmsg *e)
{
    int rc = inject_failure(e);
    rc = rc != 0 ? rc : real_tls_identity_new(out, &empty_tls, e);
    if (rc == 0 && is_starting) {
        record_tls(*out, s);
    }
    return rc;
}

WRAP(tls_identity_check);
int wrap_tls_identity_check(struct tls_identity *i, const struct tls_settings *s, struct errmsg *e)
{
    (void)s;
    const int rc = inject_failure(e);
    return rc != 0 ? rc : real_tls_identity_check(i, &empty_tls, e);
}

WRAP(tls_identity_set);
int wrap_tls_identity_set(struct tls_identity *i, const struct tls_settings *s, struct errmsg *e)
{
    if (s == &empty_tls) { /* tls_identity_new() calls this function, unless it is inlined there */
        return real_tls_identity_set(i, s, e);
    }
    record_tls(i, s);
    return 0;
}

WRAP(acl_setup_check_tokens);
int wrap_acl_setup_check_tokens(struct acl_setup *s, const struct config *c, struct errmsg *e)
{
    const int rc = inject_failure(e);
    return rc != 0 ? rc : real_acl_setup_check_tokens(s, c, e);
}

static void describe_access(struct buf *out, const struct api_access *access)
{
    buf_printf(out, "access=%zu,%zu,%zu,%zu,", access->n_blocked, access->n_writers,
               access->n_hosts, access->n_proxies);
    buf_add_slice(out, access->headers);
    buf_add_slice(out, access->route_headers);
}

/* Returns the reloadable state of all components. The caller frees it. */
static struct buf describe(struct daemon *d)
{
    struct buf out = BUF_INIT;
    for (size_t i = 0; i < RECORDS; i++) {
        buf_add_slice(&out, buf_slice(&records[i]));
    }
    for (size_t i = 0; i < IDENTITIES_MAX; i++) {
        buf_add_str(&out, tls_records[i].text);
    }
    for (int i = 0; i < ACL_OWN_TOKENS; i++) {
        char token[ACL_SECRET_MAX + 1];
        buf_add_slice(&out, acl_own_get(&d->acl->config, (enum acl_own_token)i, token));
        buf_add_char(&out, '\n');
    }
    DESCRIBE(&out, &d->server.settings, api);
    DESCRIBE(&out, d->server.dns_settings, dns);
    describe_access(&out, d->server.access);
    buf_printf(&out, "persists=%d warns=%d limits=%d state=%llu live=%llu\n",
               acl_own_persists(&d->acl->config), log_enabled(LOG_LEVEL_WARN),
               d->server.limits != NULL, (unsigned long long)d->server.state_max,
               (unsigned long long)d->server.live_max);
    assert_true(buf_ok(&out));
    return out;
}

static bool has_state(struct daemon *d, const struct buf *expected)
{
    struct buf actual = describe(d);
    const bool is_equal = slice_eq(buf_slice(&actual), buf_slice(expected));
    buf_fini(&actual);
    return is_equal;
}

/* ---- a daemon ---- */

static const char base_text[] =
    "node_name = \"n1\" log_level = \"ERR\" serving_threads = 1 acl { enabled = true }\n"
    "bind_addr = \"127.0.0.1\" ports { https = 8501 }\n"
    "tls { defaults { ca_file = \"ca\", cert_file = \"cert\", key_file = \"key\" } }\n";

/* Each reloadable setting gets the first of these values that is valid and has an effect. */
static const char *const candidates[] = {
    "true",
    "false",
    "7",
    "50000",
    "33554432",
    "\"90s\"",
    "\"WARN\"",
    "\"TLSv1_3\"",
    "\"X25519\"",
    "\"127.0.0.9\"",
    "\"127.0.0.0/8\"",
    "\"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256\"",
    "{ name = \"web\" }",
    "{ web = \"90s\" }",
    "{ name = \"disk\", ttl = \"1h\" }",
    "{ type = \"nodes\", args = [\"true\"] }",
};
enum { CANDIDATES = sizeof candidates / sizeof candidates[0], CHANGE_SIZE = 192 };

/* The role and the data directory of the current group of tests. */
static bool is_server;
static char directory[32];

struct agent {
    struct config config;
    struct datadir dir;
    struct daemon_identity id;
    struct daemon *daemon;
};

/* Returns true if the base configuration is valid with the HCL text @change. */
static bool load(struct config *c, const char *change)
{
    struct errmsg e = {""};
    config_init(c, is_server); /* only -dev allows a server without a port */
    c->port_server = is_server ? -1 : c->port_server;
    c->data_dir = directory;
    assert_int_equal(config_load_hcl(c, slice_str(base_text), "base", &e), 0);
    return config_load_hcl(c, slice_str(change), "change", &e) == 0 && config_finish(c, &e) == 0;
}

static void start(struct agent *agent, const char *change)
{
    struct errmsg e = {""};
    enum log_level level;
    assert_true(load(&agent->config, change));
    assert_int_equal(config_log_level(&agent->config, &level, &e), 0);
    log_set_level(level); /* as process.c does */
    memset(tls_records, 0, sizeof tls_records);
    is_starting = true;
    if (datadir_open(&agent->dir, directory, is_server ? DATADIR_SERVER : DATADIR_CLIENT, &e) !=
            0 ||
        daemon_identify(&agent->id, &agent->config, &agent->dir, &e) != 0 ||
        daemon_start(&agent->daemon, &agent->config, &agent->dir, &agent->id,
                     &(struct daemon_hooks){.import = NULL}, &e) != 0) {
        fail_msg("%s: %s", change, e.text);
    }
    is_starting = false;
}

static void stop(struct agent *agent)
{
    daemon_stop(agent->daemon);
    datadir_close(&agent->dir);
    config_fini(&agent->config);
}

/* Returns false if the configuration is invalid. */
static bool reload(struct agent *agent, const char *change)
{
    struct config fresh;
    struct errmsg e = {""};
    const bool is_valid = load(&fresh, change);
    if (is_valid && (daemon_prepare_reload(agent->daemon, &fresh, &e) != 0 ||
                     daemon_commit_reload(agent->daemon, &fresh, &e) != 0)) {
        fail_msg("%s: %s", change, e.text);
    }
    config_fini(&fresh);
    return is_valid;
}

/* ---- one change for each reloadable row ---- */

struct change {
    char text[CHANGE_SIZE];
    struct buf state; /* after a reload */
};
static struct change *changes;
static size_t n_changes;

/* Writes the candidate @index for @s. The choices of a row precede the general candidates. */
static void write_candidate(char text[CHANGE_SIZE], const struct setting *s, size_t index)
{
    if (index >= SETTING_CHOICES_MAX) {
        (void)snprintf(text, CHANGE_SIZE, "%s = %s\n", s->name,
                       candidates[index - SETTING_CHOICES_MAX]);
    } else if (s->choices[index] != NULL) {
        (void)snprintf(text, CHANGE_SIZE, "%s = \"%s\"\n", s->name, s->choices[index]);
    } else {
        text[0] = '\0';
    }
}

/* Returns true if the reference says that @s has no effect in the current role. */
static bool is_unused(const struct setting *s)
{
    static const char *const only_on_servers[] = {
        "agent_failure_timeout",       "gossip_lan.*",
        "upgrade.auto_finalize",       "limits.state_max_*",
        "allow_unauthenticated_peers", "tls.internal_rpc.verify_incoming"};
    for (size_t i = 0; !is_server && i < sizeof only_on_servers / sizeof only_on_servers[0]; i++) {
        if (fnmatch(only_on_servers[i], s->name, 0) == 0) {
            return true;
        }
    }
    return strcmp(s->name, "tls.https.verify_outgoing") == 0;
}

static void find_change(struct agent *agent, const struct setting *s, const struct buf *base)
{
    struct change *change = &changes[n_changes];
    for (size_t i = 0; i < SETTING_CHOICES_MAX + CANDIDATES; i++) {
        write_candidate(change->text, s, i);
        if (change->text[0] != '\0' && reload(agent, change->text) &&
            !has_state(agent->daemon, base)) {
            change->state = describe(agent->daemon);
            n_changes++;
            return;
        }
    }
    if (!is_unused(s)) {
        fail_msg("a reload of %s has no effect on a component", s->name);
    }
}

/* Fills `changes` once for each role. Every reloadable setting must have an effect, which its
 * removal undoes. */
static void find_changes(void)
{
    if (n_changes > 0) {
        return;
    }
    struct agent agent;
    start(&agent, "");
    struct buf base = describe(agent.daemon);
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        if (s->change == ON_RELOAD) {
            find_change(&agent, s, &base);
            assert_true(reload(&agent, ""));
            if (!has_state(agent.daemon, &base)) {
                fail_msg("removing %s does not restore its default", s->name);
            }
        }
    }
    buf_fini(&base);
    stop(&agent);
}

static void a_reload_equals_a_fresh_start(void **state)
{
    (void)state;
    find_changes();
    for (size_t i = 0; i < n_changes; i++) {
        struct agent agent;
        start(&agent, changes[i].text);
        const bool is_equal = has_state(agent.daemon, &changes[i].state);
        stop(&agent);
        if (!is_equal) {
            fail_msg("a reload differs from a fresh start: %s", changes[i].text);
        }
    }
}

/* Fails the first check, then the second, and so on, until the phase succeeds. */
static void assert_prepare_changes_nothing(struct agent *agent, const char *change)
{
    struct buf before = describe(agent->daemon);
    struct config fresh;
    assert_true(load(&fresh, change));
    for (int n = 0, rc = E_INVAL; rc != 0; n++) {
        struct errmsg e = {""};
        checks_until_failure = n;
        rc = daemon_prepare_reload(agent->daemon, &fresh, &e);
        const bool has_injected = checks_until_failure < 0;
        checks_until_failure = -1;
        assert_int_equal(rc, has_injected ? E_INVAL : 0);
        assert_true(n > 0 || has_injected);
        if (!has_state(agent->daemon, &before)) {
            fail_msg("the prepare phase has applied %s", change);
        }
    }
    config_fini(&fresh);
    buf_fini(&before);
}

static void the_prepare_phase_changes_nothing_wherever_it_fails(void **state)
{
    (void)state;
    struct agent agent;
    find_changes();
    start(&agent, "");
    for (size_t i = 0; i < n_changes; i++) {
        assert_prepare_changes_nothing(&agent, changes[i].text);
    }
    stop(&agent);
}

/* With these settings, the TLS settings of the components depend on the role and the datacenter. */
#define MUTUAL_TLS "tls { defaults { verify_incoming = true, verify_server_hostname = true } }\n"

/* Returns false if the configuration is invalid. */
static bool assert_no_effect(struct agent *agent, const char *change, const struct buf *base)
{
    char text[sizeof MUTUAL_TLS + CHANGE_SIZE];
    (void)snprintf(text, sizeof text, MUTUAL_TLS "%s", change);
    const bool is_valid = reload(agent, text);
    if (!has_state(agent->daemon, base)) {
        fail_msg("a reload has applied %s", change);
    }
    return is_valid;
}

static void a_reload_applies_no_setting_that_needs_a_restart(void **state)
{
    (void)state;
    struct agent agent;
    start(&agent, MUTUAL_TLS);
    struct buf base = describe(agent.daemon);
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        /* Of two valid values, at least one differs from the running one. */
        int remaining = s->change == ON_RELOAD ? 0 : 2;
        for (size_t i = 0; remaining > 0 && i < SETTING_CHOICES_MAX + CANDIDATES; i++) {
            char change[CHANGE_SIZE];
            write_candidate(change, s, i);
            remaining -= change[0] != '\0' && assert_no_effect(&agent, change, &base);
        }
    }
    assert_true(assert_no_effect(&agent, "ports { https = -1 }", &base));

    is_server = !is_server; /* load() reads it */
    const bool is_valid = assert_no_effect(&agent, "", &base);
    is_server = !is_server;
    assert_true(is_valid);
    buf_fini(&base);
    stop(&agent);
}

static int set_up(void **state)
{
    (void)state;
    strcpy(directory, "/tmp/rollcall-test-XXXXXX");
    n_changes = 0;
    changes = calloc(setting_table_count, sizeof *changes);
    return changes != NULL && mkdtemp(directory) != NULL ? 0 : -1;
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status;
    (void)type;
    (void)walk;
    return remove(path);
}

static int tear_down(void **state)
{
    (void)state;
    for (size_t i = 0; i < n_changes; i++) {
        buf_fini(&changes[i].state);
    }
    free(changes);
    for (size_t i = 0; i < RECORDS; i++) {
        buf_fini(&records[i]);
    }
    return nftw(directory, remove_entry, 16, FTW_DEPTH | FTW_PHYS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_reload_equals_a_fresh_start),
        cmocka_unit_test(the_prepare_phase_changes_nothing_wherever_it_fails),
        cmocka_unit_test(a_reload_applies_no_setting_that_needs_a_restart),
    };
    is_server = true;
    const int failures = cmocka_run_group_tests_name("server", tests, set_up, tear_down);
    is_server = false;
    return failures + cmocka_run_group_tests_name("client agent", tests, set_up, tear_down);
}
