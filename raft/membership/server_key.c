/* Ends the rolling restart that introduces encrypt_servers (transport/trust.h).
 *
 * Each server decides for itself. When it is connected to all other servers of the configuration by
 * the server key, no member needs the earlier credentials, and it rejects them from then on. */
#include "base/log/log.h"
#include "raft/core.h"

enum { WARN_INTERVAL_MS = 60000 };

/* Returns a server of the configuration that has not proven the key, or NULL. */
static const struct raft_server *server_key_find_missing(const struct repl *repl)
{
    const struct raft_configuration *configuration = &repl->raft.configuration;
    for (unsigned i = 0; i < configuration->n; i++) {
        const struct raft_server *server = &configuration->servers[i];
        if (server->id != repl->options.id && !peers_has_server_key(repl->peers, server->id)) {
            return server;
        }
    }
    return NULL;
}

static void server_key_warn(struct repl *repl, const struct raft_server *missing)
{
    const uint64_t now_ms = core_now_ms(repl);
    if (now_ms < repl->server_key_warn_ms) {
        return;
    }
    if (repl->server_key_warn_ms != 0) { /* the first call precedes the first connections */
        log_warn("raft",
                 "encrypt_servers is not enforced until all servers have it. Restart or remove "
                 "this server: address=%s",
                 missing->address);
    }
    repl->server_key_warn_ms = now_ms + WARN_INTERVAL_MS;
}

void server_key_step(struct repl *repl)
{
    struct server_key *key = repl->options.trust.server_key;
    if (key == NULL || atomic_load(&key->required) || repl->peers == NULL || !repl->running ||
        repl->raft.configuration.n == 0 || atomic_load(&repl->stopping)) {
        return;
    }
    const struct raft_server *missing = server_key_find_missing(repl);
    if (missing != NULL) {
        server_key_warn(repl, missing);
        return;
    }
    struct errmsg e = {""};
    if (server_key_require(key, &e) != 0) {
        log_warn("raft", "Cannot record that encrypt_servers is enforced: error=\"%s\"", e.text);
    }
    peers_enforce_server_key(repl->peers);
    log_info("raft", "All servers have encrypt_servers, so it is now enforced");
}
