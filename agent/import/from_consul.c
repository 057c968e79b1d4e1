/* The directory is read before the agent starts, so that a wrong path fails the start. The
 * registrations are written later: on a client agent before it connects, and on a server as soon as
 * the cluster has a leader. */
#include "agent/import/from_consul.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "agent/import/consul_files.h"
#include "agent/import/consul_register.h"
#include "base/clock.h"
#include "base/durable.h"
#include "base/log/log.h"
#include "base/log/task_metric.h"
#include "registry/catalog/imported_check.h"
#include "registry/feature.h"
#include "registry/query/members.h"
#include "registry/query/query.h"

#define IMPORT_LOG "agent.import"
#define IMPORT_MARKER "consul-imported"
/* The registrations of a client agent. A running agent updates the time of the file. */
#define IMPORT_LOCAL_STATE "local-state.bin"

enum { MARKER_SIZE = 18 };

struct from_consul {
    const char *source;
    const struct config *config;
    const char *data_dir;
    struct consul_dir dir;
    char marker[MARKER_SIZE]; /* the content that it will have */
    bool is_repeated;
    size_t next; /* the index of the next registration */
    size_t imported;
    size_t skipped;
    size_t failed;
    bool complete; /* the marker has been written */
    bool reviewed; /* the node's other records have been reported */
    bool failure_logged;
};

static void import_path(char path[PATH_MAX], const char *data_dir, const char *name)
{
    (void)snprintf(path, PATH_MAX, "%s/%s", data_dir, name); /* it fits: agent/datadir.h */
}

static bool import_has_file(const char *data_dir, const char *name)
{
    char path[PATH_MAX];
    import_path(path, data_dir, name);
    return access(path, F_OK) == 0;
}

static int import_write_file(const char *data_dir,
                             const char *name,
                             const char *content,
                             struct errmsg *e)
{
    char path[PATH_MAX];
    import_path(path, data_dir, name);
    struct durable_file file = {.path = path};
    return durable_replace(&file, slice_str(content), e);
}

/* ---- before the start ---- */

/* Rollcall's file has Consul's format. An existing file is either Consul's own or a newer one,
 * unless the host has returned to Consul since. */
static int import_copy_tokens(const struct from_consul *import, struct errmsg *e)
{
    if (json_object_size(import->dir.tokens) == 0) {
        return 0;
    }
    if (!import->config->acl_persist_tokens) {
        log_warn(IMPORT_LOG,
                 "The tokens in Consul's acl-tokens.json are not used, because "
                 "acl.enable_token_persistence is false. Set them in acl.tokens if the agent "
                 "needs them");
        return 0;
    }
    if (import_has_file(import->data_dir, "acl-tokens.json") &&
        (!import->is_repeated ||
         consul_files_modified_ns(import->source, "acl-tokens.json") <=
             consul_files_modified_ns(import->data_dir, "acl-tokens.json"))) {
        return 0;
    }
    char *text = json_dumps(import->dir.tokens, JSON_INDENT(2));
    if (text == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const int rc = import_write_file(import->data_dir, "acl-tokens.json", text, e);
    explicit_bzero(text, strlen(text));
    free(text);
    return rc;
}

static void import_log_omissions(struct from_consul *import)
{
    for (size_t i = 0; i < import->dir.omissions.len; i++) {
        const struct consul_omission *omission = &import->dir.omissions.items[i];
        if (omission->damaged) {
            import->failed++;
            log_error(IMPORT_LOG, "Cannot import the %s, because %s", omission->subject,
                      omission->reason);
        } else {
            import->skipped++;
            log_warn(IMPORT_LOG, "Skipped the %s, because %s", omission->subject, omission->reason);
        }
    }
}

/* Returns true if Consul's agent has run since this client agent stopped. The time alone would
 * mistake a new copy of the directory for that. The content alone would mistake a Consul agent that
 * was started next to this one, and could not open its ports. An empty marker allows no
 * comparison of the content. */
static bool import_host_has_returned(const char *data_dir, const char *marker, int64_t modified_ns)
{
    struct buf stored = BUF_INIT;
    struct errmsg ignored;
    const bool has_hash = consul_files_load(data_dir, IMPORT_MARKER, &stored, &ignored) == 0 &&
                          stored.len == strlen(marker);
    const bool is_same = has_hash && slice_is(buf_slice(&stored), marker);
    buf_fini(&stored);
    if (is_same || modified_ns == 0) {
        return false;
    }
    if (has_hash && modified_ns > consul_files_modified_ns(data_dir, IMPORT_LOCAL_STATE)) {
        return true;
    }
    /* After an error, the next start compares the times again. */
    (void)import_write_file(data_dir, IMPORT_MARKER, marker, &ignored);
    return false;
}

/* Sets the previous registrations aside. The marker is removed last, so that an interruption never
 * lets the import add to them. */
static int import_reset(const char *data_dir, struct errmsg *e)
{
    char state[PATH_MAX];
    char previous[PATH_MAX];
    char marker[PATH_MAX];
    import_path(state, data_dir, IMPORT_LOCAL_STATE);
    import_path(previous, data_dir, IMPORT_LOCAL_STATE ".old");
    import_path(marker, data_dir, IMPORT_MARKER);
    if ((rename(state, previous) != 0 && errno != ENOENT) || unlink(marker) != 0) {
        return err_set(e, err_from_errno(errno), "cannot replace the previous import in %s: %s",
                       data_dir, strerror(errno));
    }
    log_warn(IMPORT_LOG,
             "Consul's agent has run on this host since this agent stopped, so Consul's "
             "registrations replace the previous ones: previous=%s",
             previous);
    return 0;
}

int from_consul_open(struct from_consul **out,
                     const char *source,
                     const struct config *config,
                     const char *data_dir,
                     struct errmsg *e)
{
    *out = NULL;
    const struct consul_fingerprint fingerprint = consul_files_fingerprint(source);
    const bool is_repeated = import_has_file(data_dir, IMPORT_MARKER);
    char marker[MARKER_SIZE];
    (void)snprintf(marker, sizeof marker, "%016" PRIx64 "\n", fingerprint.hash); /* it fits */
    if (is_repeated &&
        (config->server || !import_host_has_returned(data_dir, marker, fingerprint.modified_ns))) {
        log_info(IMPORT_LOG,
                 "Ignoring -from-consul, because the import was completed earlier. To repeat it, "
                 "delete the marker file: path=%s/" IMPORT_MARKER,
                 data_dir);
        return 0;
    }
    struct from_consul *import = malloc(sizeof *import);
    if (import == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    *import = (struct from_consul){
        .source = source, .config = config, .data_dir = data_dir, .is_repeated = is_repeated};
    memcpy(import->marker, marker, sizeof marker);
    int rc = consul_dir_read(&import->dir, source, clock_wall_ns() / 1000000000, e);
    rc = rc == 0 ? import_copy_tokens(import, e) : rc;
    rc = rc == 0 && is_repeated ? import_reset(data_dir, e) : rc;
    if (rc != 0) {
        err_prefix(e, "-from-consul");
        from_consul_free(import);
        return rc;
    }
    import_log_omissions(import);
    *out = import;
    return 0;
}

void from_consul_free(struct from_consul *import)
{
    if (import != NULL) {
        consul_dir_fini(&import->dir);
        free(import);
    }
}

const char *from_consul_node_id(const struct from_consul *import)
{
    /* A server keeps an ID that it already has, because its Raft log belongs to that ID. */
    const bool fixed = import->config->node_id != NULL ||
                       (import->config->server && import_has_file(import->data_dir, "node-id"));
    return fixed || import->dir.node_id[0] == '\0' ? NULL : import->dir.node_id;
}

/* ---- registrations ---- */

/* Returns E_INVAL with @e unchanged, or another error if the registration must be repeated. */
static int import_placeholder(const struct from_consul *import,
                              const struct consul_target *target,
                              const struct consul_registration *rejected,
                              struct errmsg *e)
{
    const struct consul_registration placeholder = consul_registration_placeholder(rejected);
    struct errmsg cause;
    const int rc =
        placeholder.body != NULL ? consul_register(target, &import->dir, &placeholder, &cause) : 0;
    json_decref(placeholder.body);
    return rc == 0 || rc == E_INVAL || rc == E_EXISTS ? E_INVAL : err_set(e, rc, "%s", cause.text);
}

/* Registers the next registration. Returns an error if that must be repeated. */
static int import_next(struct from_consul *import,
                       const struct consul_target *target,
                       struct errmsg *e)
{
    const struct consul_registration *registration = &import->dir.registrations.items[import->next];
    const char *noun = consul_registration_noun(registration);
    int rc = consul_register(target, &import->dir, registration, e);
    rc = rc == E_INVAL ? import_placeholder(import, target, registration, e) : rc;
    if (rc == 0) {
        import->imported++;
        log_info(IMPORT_LOG, "Imported a %s: %s=%s", noun, noun, registration->id);
    } else if (rc == E_EXISTS) {
        import->skipped++;
        log_info(IMPORT_LOG, "Skipped the %s \"%s\", because %s", noun, registration->id, e->text);
    } else if (rc == E_INVAL) {
        import->failed++;
        log_error(IMPORT_LOG, "Cannot import a %s: %s=%s error=\"%s\"", noun, noun,
                  registration->id, e->text);
    } else {
        return rc;
    }
    import->next++;
    return 0;
}

static int import_finish(struct from_consul *import,
                         const struct consul_target *target,
                         struct errmsg *e)
{
    int rc = consul_register_file_statuses(target, &import->dir, e);
    rc = rc == 0 ? import_write_file(import->data_dir, IMPORT_MARKER, import->marker, e) : rc;
    if (rc != 0) {
        return rc;
    }
    log_info(IMPORT_LOG,
             "Imported the Consul data directory: path=%s imported=%zu skipped=%zu failed=%zu",
             import->source, import->imported, import->skipped, import->failed);
    if (import->failed > 0) {
        log_error(IMPORT_LOG,
                  "Some Consul registrations were not imported. Fix the errors above, and then run "
                  "`rollcall services import %s`",
                  import->source);
    }
    import->complete = true;
    consul_dir_fini(&import->dir);
    return 0;
}

static int import_continue(struct from_consul *import,
                           const struct consul_target *target,
                           size_t limit,
                           struct errmsg *e)
{
    const size_t imported_before = import->imported;
    while (import->next < import->dir.registrations.len) {
        if (import->imported - imported_before == limit) {
            return 0;
        }
        const int rc = import_next(import, target, e);
        if (rc != 0) {
            return rc;
        }
    }
    return import_finish(import, target, e);
}

static void import_review_record(const char *noun, struct slice id, bool unmanaged)
{
    if (unmanaged) {
        log_warn(IMPORT_LOG,
                 "The catalog has a %s on this node that was not imported, so this agent does not "
                 "update it. Register it again or deregister it: %s=%.*s",
                 noun, noun, SLICE_ARGS(id));
    }
}

/* Warns of the node's records that a snapshot has restored and the import has not replaced. Returns
 * false if the store does not show yet that this agent has claimed the node. */
static bool import_review(const struct consul_target *target)
{
    struct reg_iter it;
    struct reg_service service;
    struct reg_check check;
    /* A client agent removes the checks without a definition when it synchronizes. */
    const bool is_server = reg_node_is_server(target->reader, target->node);
    if (!is_server && !reg_node_is_client_agent(target->reader, target->node)) {
        return false;
    }
    reg_node_services(target->reader, &it, target->node);
    while (reg_node_services_next(&it, &service)) {
        import_review_record("service", service.id, service.origin == REG_ORIGIN_CATALOG);
    }
    reg_iter_end(&it);
    reg_node_checks(target->reader, &it, target->node);
    while (reg_checks_next(&it, &check)) {
        import_review_record("check", check.check_id,
                             check.origin == REG_ORIGIN_CATALOG ||
                                 (is_server && reg_check_lacks_definition(&check)));
    }
    reg_iter_end(&it);
    return true;
}

void from_consul_step(struct from_consul *import,
                      struct reg *store,
                      struct reg_proposer *proposer,
                      size_t limit)
{
    if (import->reviewed) {
        return;
    }
    const struct config *config = import->config;
    struct consul_target target = {.node = slice_str(config->node_name),
                                   .proposer = proposer,
                                   .scripts = config->checks.scripts_remote,
                                   .keep_tokens = !config->server};
    struct errmsg e = {"cannot open a store reader"};
    int rc = reg_reader_open(store, NULL, NULL, &target.reader);
    if (rc == 0) {
        rc = import->complete ? 0 : import_continue(import, &target, limit, &e);
        reg_read_begin(target.reader);
        import->reviewed = import->complete && import_review(&target);
        reg_read_end(target.reader);
        reg_reader_close(target.reader);
    }
    if (rc != 0 && !import->failure_logged) {
        log_error(IMPORT_LOG, "The import is incomplete, retrying: error=\"%s\"", e.text);
    }
    import->failure_logged = rc != 0;
    task_set_error("import", rc != 0 ? e.text : NULL);
}

/* ---- without the flag ---- */

static size_t import_count_files(const char *data_dir, const char *folder)
{
    struct consul_listing listing;
    size_t count = 0;
    (void)consul_files_list(data_dir, folder, &listing, NULL); /* a partial list is enough */
    for (size_t i = 0; i < listing.names.len; i++) {
        count += !consul_files_is_temporary(listing.names.items[i]);
    }
    consul_listing_fini(&listing);
    return count;
}

void from_consul_warn_if_needed(const char *data_dir)
{
    if (import_has_file(data_dir, IMPORT_MARKER)) {
        return;
    }
    const size_t services = import_count_files(data_dir, "services");
    const size_t checks = import_count_files(data_dir, "checks");
    if (services + checks > 0) {
        log_warn(IMPORT_LOG,
                 "The data directory has Consul registrations that this agent has not imported. "
                 "Restart the agent with `-from-consul %s`, or run `rollcall services import %s`. "
                 "To silence this warning, create the file %s/" IMPORT_MARKER
                 ": services=%zu checks=%zu",
                 data_dir, data_dir, data_dir, services, checks);
    }
}
