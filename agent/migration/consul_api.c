/* The leader's requests to Consul. Each uses a connection of its own, and blocks. */
#include <inttypes.h>
#include <time.h>

#include "agent/migration/migrator_private.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/log/log.h"
#include "base/text/json.h"
#include "base/text/text_file.h"

enum {
    SNAPSHOT_TIMEOUT_S = 60,
    SNAPSHOT_ATTEMPTS_MAX = 3,
    INSPECT_TIMEOUT_S = 3,
    ERROR_SHOWN_MAX = 200,
    READ_ATTEMPTS_MAX = 200, /* under a rate limit */
    READ_RETRY_NS = 50000000,
    SERVER_CHANGES_MAX = 3 /* during one request */
};

/* ---- the connection ---- */

static uint64_t consul_settings_hash(const struct migration_consul *settings)
{
    return hash64(hash64_pair(settings->addresses, settings->sealed_token) ^
                      hash64_pair(settings->client_cert, settings->client_key),
                  settings->ca_file) ^
           hash64(HASH64_INIT, settings->tls_server_name);
}

bool consul_access_is_current(const struct consul_access *access, const struct migrator *m)
{
    return access->connection != NULL &&
           access->settings_hash == consul_settings_hash(&m->state.consul);
}

int consul_access_open(struct consul_access *access, const struct migrator *m, struct errmsg *e)
{
    const struct migration_consul *settings = &m->state.consul;
    const struct acl_sealer *sealer = &m->options.sealer;
    access->settings_hash = consul_settings_hash(settings);
    if (settings->sealed_token.len > 0 &&
        !sealer->open(sealer->arg, SLICE_LIT(MIGRATION_WATCH_NAME), settings->sealed_token,
                      &access->token)) {
        return err_set(
            e, E_DENIED,
            "cannot decrypt the token for Consul, because the encryption key has changed. "
            "Run `rollcall follow URL` again");
    }
    const int rc =
        consul_connection_new(&access->connection, settings, buf_slice(&access->token), e);
    if (rc != 0) {
        err_prefix(e, "server %s", m->options.node);
    }
    return rc;
}

void consul_access_close(struct consul_access *access)
{
    consul_connection_unref(access->connection);
    access->connection = NULL;
    text_file_wipe(&access->token);
}

void consul_api_disconnect(struct migrator *m)
{
    consul_access_close(&m->access);
    m->verified = m->consul_is_fenced = m->has_base = false;
    m->consul_index = m->throttled_ms = m->fence_tested_ms = m->topology_ms = 0;
    mirror_fini(&m->mirror);
    consul_base_fini(&m->base);
}

int consul_api_connect(struct migrator *m, struct errmsg *e)
{
    if (consul_access_is_current(&m->access, m)) {
        return 0;
    }
    consul_api_disconnect(m);
    return consul_access_open(&m->access, m, e);
}

/* ---- requests ---- */

static bool consul_api_has_text(const struct http_answer *response, const char *text)
{
    return response->body.len > 0 &&
           memmem(response->body.p, response->body.len, text, strlen(text)) != NULL;
}

/* Returns E_CONN for an error that any other request would get too. */
static int consul_api_reject(const char *path, struct http_answer *response, struct errmsg *e)
{
    const struct slice text = slice_of(response->body.p, MIN(response->body.len, ERROR_SHOWN_MAX));
    int rc = response->status == 403 ? E_DENIED : E_INVAL;
    if (response->status == 429 || response->status > 500 ||
        consul_api_has_text(response, "No cluster leader") ||
        consul_api_has_text(response, "rpc error getting client")) {
        rc = E_CONN;
    }
    (void)err_set(e, rc, "Consul has returned %d for %s: %.*s", response->status, path,
                  SLICE_ARGS(text));
    buf_fini(&response->body);
    return rc;
}

static bool consul_api_has_other_server(void *arg)
{
    const struct migrator *m = arg;
    return atomic_load(m->options.consul_server) != m->server;
}

/* Every request of the leader is safe to repeat, so it moves with the monitor's selection. */
static int consul_api_call_selected(struct migrator *m,
                                    const char *method,
                                    const char *path,
                                    struct slice body,
                                    struct http_answer *response,
                                    struct errmsg *e)
{
    struct http_client client = m->access.connection->client;
    client.is_canceled = consul_api_has_other_server;
    client.cancel_arg = m;
    for (unsigned changes = 0;; changes++) {
        m->server = atomic_load(m->options.consul_server);
        client.to->at = m->server % client.to->n;
        const int rc = http_call(&client, method, path, body, response, e);
        if ((rc == 0 && response->status < 500) || !consul_api_has_other_server(m) ||
            changes == SERVER_CHANGES_MAX) {
            return rc;
        }
        buf_fini(&response->body);
    }
}

/* A read waits while Consul's rate limit rejects it. */
static int consul_api_call(struct migrator *m,
                           unsigned position,
                           const char *method,
                           const char *path,
                           struct slice body,
                           struct http_answer *response,
                           struct errmsg *e)
{
    const uint64_t began_ms = clock_mono_ms();
    *response = (struct http_answer){.body = BUF_INIT};
    if (m->access.connection == NULL) {
        return err_set(e, E_CONN, "there is no connection to Consul");
    }
    for (unsigned attempt = 1;; attempt++) {
        if (worker_is_stopping(&m->worker)) {
            return err_set(e, E_CANCELED, "the server is stopping");
        }
        const int rc =
            position == CONSUL_ANY_SERVER
                ? consul_api_call_selected(m, method, path, body, response, e)
                : consul_connection_call(m->access.connection, position, INSPECT_TIMEOUT_S, method,
                                         path, body, response, e);
        if (rc != 0) {
            err_prefix(e, "%s",
                       rc == E_EOF
                           ? "Consul has closed the connection. If this repeats, its log may "
                             "name a record that it cannot encode, such as a nested Proxy.Config"
                           : "cannot reach Consul");
            return E_CONN;
        }
        if (response->status != 429 || strcmp(method, "GET") != 0 || attempt == READ_ATTEMPTS_MAX) {
            break;
        }
        buf_fini(&response->body);
        (void)nanosleep(&(struct timespec){.tv_nsec = READ_RETRY_NS}, NULL); /* less does no harm */
    }
    log_debug(MIGRATION_LOG, "Request to Consul: method=%s path=%s status=%d bytes=%zu ms=%" PRIu64,
              method, path, response->status, response->body.len, clock_mono_ms() - began_ms);
    return 0;
}

int consul_api_inspect(struct migrator *m,
                       unsigned position,
                       const char *path,
                       int *status,
                       json_t **body,
                       struct errmsg *e)
{
    struct http_answer response;
    const int rc = consul_api_call(m, position, "GET", path, slice_of(NULL, 0), &response, e);
    *status = response.status;
    *body = rc == 0 && response.status == 200 && response.body.len > 0
                ? json_loadb(response.body.p, response.body.len, JSON_DECODE_INT_AS_REAL, NULL)
                : NULL;
    buf_fini(&response.body);
    return rc;
}

int consul_api_get(struct migrator *m,
                   const char *path,
                   struct http_answer *response,
                   struct errmsg *e)
{
    struct buf target = BUF_INIT;
    *response = (struct http_answer){.body = BUF_INIT};
    buf_add_str(&target, path);
    if (strstr(path, "?stale") == NULL) {
        buf_printf(&target, "%cconsistent", strchr(path, '?') == NULL ? '?' : '&');
    }
    buf_add_char(&target, '\0');
    const int rc = buf_ok(&target) ? consul_api_call(m, CONSUL_ANY_SERVER, "GET", target.p,
                                                     slice_of(NULL, 0), response, e)
                                   : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&target);
    if (rc != 0) {
        return rc;
    }
    if (response->status == 404) {
        buf_fini(&response->body);
    } else if (response->status != 200) {
        return consul_api_reject(path, response, e);
    }
    if (strcmp(response->rights.filtered, "true") == 0) {
        buf_fini(&response->body);
        return err_set(
            e, E_DENIED,
            "Consul's ACLs have filtered %s. Use a token with the policy global-management", path);
    }
    if (response->index <= INT64_MAX / 2) {
        m->consul_index = MAX(m->consul_index, response->index);
    }
    return 0;
}

int consul_api_index(struct migrator *m, const char *path, uint64_t *index, struct errmsg *e)
{
    struct http_answer response;
    const int rc = consul_api_get(m, path, &response, e);
    if (rc == 0) {
        *index = response.index;
        buf_fini(&response.body);
    }
    return rc;
}

/* On success, the caller frees response->body. */
static int consul_api_write(struct migrator *m,
                            unsigned position,
                            const char *path,
                            const struct buf *body,
                            struct http_answer *response,
                            struct errmsg *e)
{
    if (!buf_ok(body)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const int rc = consul_api_call(m, position, "PUT", path, buf_slice(body), response, e);
    if (rc != 0) {
        return rc;
    }
    if ((response->status == 429 || response->status == 503) &&
        consul_api_has_text(response, MIGRATION_FENCE_TEXT)) {
        m->throttled_ms = clock_mono_ms();
        buf_fini(&response->body);
        return err_set(e, E_BUSY, "Consul rejects writes");
    }
    return response->status == 200 ? 0 : consul_api_reject(path, response, e);
}

int consul_api_put(struct migrator *m, const char *path, const struct buf *body, struct errmsg *e)
{
    struct http_answer response;
    const int rc = consul_api_write(m, CONSUL_ANY_SERVER, path, body, &response, e);
    if (rc == 0) {
        buf_fini(&response.body);
    }
    return rc;
}

/* ---- the test key ---- */

/* A transaction returns the index of the write. The flags change, so that the key does. */
int consul_api_write_test_key(struct migrator *m, unsigned position, struct errmsg *e)
{
    struct buf body = BUF_INIT;
    struct http_answer response = {.status = 0};
    buf_printf(&body,
               "[{\"KV\":{\"Verb\":\"set\",\"Key\":\"" MIGRATION_TEST_KEY "\",\"Flags\":%" PRIu64
               "}}]",
               clock_mono_ns() % INT32_MAX);
    const int rc = consul_api_write(m, position, "/v1/txn", &body, &response, e);
    buf_fini(&body);
    if (rc != 0) {
        return rc;
    }
    json_t *result =
        json_loadb(response.body.len > 0 ? response.body.p : "", response.body.len, 0, NULL);
    json_int_t index = 0;
    if (json_unpack(result, "{s:[{s:{s:I}}]}", "Results", "KV", "ModifyIndex", &index) == 0 &&
        index > 0 && index <= INT64_MAX / 2) {
        m->consul_index = MAX(m->consul_index, (uint64_t)index);
    }
    json_decref(result);
    buf_fini(&response.body);
    return 0;
}

int consul_api_delete_test_key(struct migrator *m, struct errmsg *e)
{
    struct http_answer response;
    const int rc = consul_api_call(m, CONSUL_ANY_SERVER, "DELETE", "/v1/kv/" MIGRATION_TEST_KEY,
                                   slice_of(NULL, 0), &response, e);
    buf_fini(&response.body);
    return rc;
}

/* ---- snapshots ---- */

struct snapshot_download {
    struct migrator *m;
    struct archive_reader *reader;
    struct errmsg error;
};

static int on_snapshot_bytes(void *arg, struct slice bytes)
{
    struct snapshot_download *download = arg;
    return worker_is_stopping(&download->m->worker)
               ? E_CANCELED
               : archive_reader_feed(download->reader, bytes, &download->error);
}

/* A Consul follower returns 500 if its connection to the leader is reset. The request is repeated,
 * because a failed take-over leaves the write fence enabled. */
static int snapshot_download_run(struct snapshot_download *download, struct errmsg *e)
{
    const struct http_transfer transfer = {.take = on_snapshot_bytes, .arg = download};
    struct http_client client = download->m->access.connection->client;
    client.progress_s = SNAPSHOT_TIMEOUT_S;
    for (unsigned attempt = 1;; attempt++) {
        struct http_answer response = {.body = BUF_INIT};
        const int rc = http_transfer(&client, "GET", "/v1/snapshot", &transfer, &response, e);
        buf_fini(&response.body);
        if (response.status < 500 || attempt == SNAPSHOT_ATTEMPTS_MAX ||
            worker_is_stopping(&download->m->worker)) {
            return rc;
        }
    }
}

int consul_api_read_snapshot(struct migrator *m,
                             const struct archive_consul_state *state,
                             struct errmsg *e)
{
    struct snapshot_download download = {
        .m = m, .reader = archive_reader_new(&state_pass_over, UINT64_MAX)};
    if (download.reader == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    struct archive_meta meta;
    uint64_t rows = 0;
    archive_reader_accept_consul(download.reader, state);
    int rc = snapshot_download_run(&download, e);
    if (rc == 0) {
        rc = archive_reader_end(download.reader, &meta, &rows, e);
    } else if (download.error.text[0] != '\0') {
        *e = download.error;
    }
    archive_reader_free(download.reader);
    if (rc != 0) {
        err_prefix(e, "cannot save a snapshot of Consul");
    }
    return rc;
}
