/* The leader's requests to Consul. Each uses a connection of its own, and blocks. */
#include <inttypes.h>
#include <jansson.h>
#include <time.h>

#include "agent/migration/migrator_private.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/log/log.h"
#include "base/text/json.h"
#include "base/text/text_file.h"

enum {
    SNAPSHOT_TIMEOUT_S = 60,
    ERROR_SHOWN_MAX = 200,
    FENCE_DELAY_MS = 3000, /* Consul applies a new rate up to two seconds after the reload */
    FENCE_POLL_NS = 50000000
};

/* ---- the connection ---- */

void consul_api_disconnect(struct migrator *m)
{
    consul_connection_unref(m->connection);
    m->connection = NULL;
    text_file_wipe(&m->token);
    m->verified = m->consul_is_fenced = m->has_base = false;
    m->consul_index = 0;
    mirror_fini(&m->mirror);
    consul_base_fini(&m->base);
}

int consul_api_connect(struct migrator *m, struct errmsg *e)
{
    const struct migration_consul *settings = &m->state.consul;
    const struct acl_sealer *sealer = &m->options.sealer;
    const uint64_t hash = hash64(hash64_pair(settings->addresses, settings->sealed_token) ^
                                     hash64_pair(settings->client_cert, settings->client_key),
                                 settings->ca_file) ^
                          hash64(HASH64_INIT, settings->tls_server_name);
    if (m->connection != NULL && hash == m->settings_hash) {
        return 0;
    }
    consul_api_disconnect(m);
    m->settings_hash = hash;
    if (settings->sealed_token.len > 0 &&
        !sealer->open(sealer->arg, SLICE_LIT(MIGRATION_WATCH_NAME), settings->sealed_token,
                      &m->token)) {
        return err_set(
            e, E_DENIED,
            "cannot decrypt the token for Consul, because the encryption key has changed. "
            "Run `rollcall follow URL` again");
    }
    const int rc = consul_connection_new(&m->connection, settings, buf_slice(&m->token), e);
    if (rc != 0) {
        err_prefix(e, "server %s", m->options.node);
    }
    return rc;
}

/* ---- requests ---- */

static int consul_api_reject(const char *path, struct http_answer *response, struct errmsg *e)
{
    const struct slice text = slice_of(response->body.p, MIN(response->body.len, ERROR_SHOWN_MAX));
    const int rc =
        err_set(e, response->status == 403 ? E_DENIED : E_INVAL,
                "Consul has returned %d for %s: %.*s", response->status, path, SLICE_ARGS(text));
    buf_fini(&response->body);
    return rc;
}

static int consul_api_call(struct migrator *m,
                           const char *method,
                           const char *path,
                           struct slice body,
                           struct http_answer *response,
                           struct errmsg *e)
{
    *response = (struct http_answer){.body = BUF_INIT};
    if (worker_is_stopping(&m->worker)) {
        return err_set(e, E_CANCELED, "the server is stopping");
    }
    if (m->connection == NULL) {
        return err_set(e, E_CONN, "there is no connection to Consul");
    }
    const uint64_t began_ms = clock_mono_ms();
    if (http_call(&m->connection->client, method, path, body, response, e) != 0) {
        err_prefix(e, "cannot reach Consul");
        return E_CONN;
    }
    log_debug(MIGRATION_LOG, "Request to Consul: method=%s path=%s status=%d bytes=%zu ms=%" PRIu64,
              method, path, response->status, response->body.len, clock_mono_ms() - began_ms);
    return 0;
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
    const int rc = buf_ok(&target)
                       ? consul_api_call(m, "GET", target.p, slice_of(NULL, 0), response, e)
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
                            const char *path,
                            const struct buf *body,
                            struct http_answer *response,
                            struct errmsg *e)
{
    const struct slice fence = SLICE_LIT(MIGRATION_FENCE_TEXT);
    if (!buf_ok(body)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const int rc = consul_api_call(m, "PUT", path, buf_slice(body), response, e);
    if (rc != 0) {
        return rc;
    }
    m->consul_is_fenced = (response->status == 429 || response->status == 503) &&
                          response->body.len > 0 &&
                          memmem(response->body.p, response->body.len, fence.p, fence.len) != NULL;
    if (m->consul_is_fenced) {
        buf_fini(&response->body);
        return err_set(e, E_BUSY, "Consul rejects writes");
    }
    return response->status == 200 ? 0 : consul_api_reject(path, response, e);
}

int consul_api_put(struct migrator *m, const char *path, const struct buf *body, struct errmsg *e)
{
    struct http_answer response;
    const int rc = consul_api_write(m, path, body, &response, e);
    if (rc == 0) {
        buf_fini(&response.body);
    }
    return rc;
}

/* ---- the test key ---- */

/* A transaction returns the index of the write. The flags change, so that the key does. */
static int consul_api_test_write(struct migrator *m, int *status, struct errmsg *e)
{
    struct buf body = BUF_INIT;
    struct http_answer response = {.status = 0};
    buf_printf(&body,
               "[{\"KV\":{\"Verb\":\"set\",\"Key\":\"" MIGRATION_TEST_KEY "\",\"Flags\":%" PRIu64
               "}}]",
               clock_mono_ns() % INT32_MAX);
    const int rc = consul_api_write(m, "/v1/txn", &body, &response, e);
    buf_fini(&body);
    *status = response.status;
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

int consul_api_write_test_key(struct migrator *m, struct errmsg *e)
{
    int status;
    return consul_api_test_write(m, &status, e);
}

int consul_api_delete_test_key(struct migrator *m, struct errmsg *e)
{
    struct http_answer response;
    const int rc =
        consul_api_call(m, "DELETE", "/v1/kv/" MIGRATION_TEST_KEY, slice_of(NULL, 0), &response, e);
    buf_fini(&response.body);
    return rc;
}

/* A follower rejects a write with 429, and the leader with 503. */
enum consul_fence consul_api_test_fence(struct migrator *m, struct errmsg *e)
{
    bool accepted = false;
    bool rejected = false;
    bool rejected_by_leader = false;
    if (consul_api_connect(m, e) != 0) {
        return FENCE_UNKNOWN;
    }
    struct http_addresses *addresses = m->connection->client.to;
    for (unsigned next = 0; next < addresses->n;) {
        int status;
        addresses->at = next;
        const int rc = consul_api_test_write(m, &status, e);
        accepted = accepted || rc == 0;
        rejected = rejected || rc == E_BUSY;
        rejected_by_leader = rejected_by_leader || (rc == E_BUSY && status == 503);
        /* The client skips the addresses that refuse a connection. */
        next = addresses->at >= next ? addresses->at + 1 : addresses->n;
    }
    m->consul_is_fenced = rejected;
    if (accepted) {
        return rejected ? FENCE_PARTIAL : FENCE_ABSENT;
    }
    if (!rejected) {
        return FENCE_UNKNOWN;
    }
    return rejected_by_leader ? FENCE_ON_LEADER : FENCE_ON_FOLLOWERS;
}

enum consul_fence consul_api_await_fence(struct migrator *m, bool wanted, struct errmsg *e)
{
    const uint64_t until_ms = clock_mono_ms() + FENCE_DELAY_MS;
    for (;;) {
        const enum consul_fence fence = consul_api_test_fence(m, e);
        const bool is_reached = wanted ? consul_fence_is_complete(fence) : fence == FENCE_ABSENT;
        if (is_reached || clock_mono_ms() >= until_ms || worker_is_stopping(&m->worker)) {
            return fence;
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = FENCE_POLL_NS}, NULL); /* less does no harm */
    }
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

int consul_api_read_snapshot(struct migrator *m,
                             const struct archive_consul_state *state,
                             struct errmsg *e)
{
    struct snapshot_download download = {
        .m = m, .reader = archive_reader_new(&state_pass_over, UINT64_MAX)};
    if (download.reader == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    struct http_client client = m->connection->client;
    struct http_answer response;
    struct archive_meta meta;
    uint64_t rows = 0;
    client.progress_s = SNAPSHOT_TIMEOUT_S;
    archive_reader_accept_consul(download.reader, state);
    int rc = http_transfer(&client, "GET", "/v1/snapshot",
                           &(struct http_transfer){.take = on_snapshot_bytes, .arg = &download},
                           &response, e);
    buf_fini(&response.body);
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
