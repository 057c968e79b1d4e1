/* The running settings stand for those of the other servers, which this server does not know. Each
 * step of a documented rotation is compatible with the previous one, so it passes. */
#include "agent/daemon/restart_checks.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "agent/daemon/state.h"
#include "base/tls/tls_self_check.h"

void restart_keyring_path(const struct daemon *d, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/serf/local.keyring", d->dir->path); /* it fits */
}

static int restart_check_keyring(const struct daemon *d, struct errmsg *e)
{
    char path[PATH_MAX];
    struct keyring *ring = NULL;
    restart_keyring_path(d, path);
    const int rc = keyring_new(&ring, &(struct keyring_options){.path = path}, NULL);
    keyring_free(ring);
    return rc == 0 ? 0
                   : err_set(e, rc,
                             "%s is damaged or unreadable. Replace it with that file of another "
                             "server, or set encrypt to the current key and delete it",
                             path);
}

static bool restart_keeps_directory(const struct datadir *dir, const char *next)
{
    struct stat a;
    struct stat b;
    return dir->temporary || (next != NULL && stat(dir->path, &a) == 0 && stat(next, &b) == 0 &&
                              a.st_dev == b.st_dev && a.st_ino == b.st_ino);
}

static int restart_check_place(const struct daemon *d, const struct config *next, struct errmsg *e)
{
    if (!next->server) {
        return err_set(e, E_INVAL,
                       "server has changed. Set it to true again. To make this host a client "
                       "agent, first run `rollcall leave`");
    }
    if (next->node_id != NULL && strcasecmp(next->node_id, d->id->node_id) != 0) {
        return err_set(e, E_INVAL, "node_id has changed. Remove it, or set it to %s",
                       d->id->node_id);
    }
    if (strcmp(next->datacenter, d->config->datacenter) != 0) {
        return err_set(e, E_INVAL,
                       "datacenter has changed. Set it to %s again. To rename the datacenter, "
                       "first stop all agents",
                       d->config->datacenter);
    }
    if (!restart_keeps_directory(d->dir, next->data_dir)) {
        return err_set(e, E_INVAL,
                       "data_dir has changed. Set it to %s again. To move the data, first stop "
                       "this server",
                       d->dir->path);
    }
    return 0;
}

static int restart_check_server_key(const struct daemon *d, const char *list, struct errmsg *e)
{
    const struct server_key *running = agent_trust_for_raft(d->trust).server_key;
    if (running == NULL) {
        return 0; /* a member that gets the key also accepts the earlier credentials */
    }
    if (slice_str(list).len == 0) {
        return atomic_load(&running->required)
                   ? err_set(e, E_INVAL, "encrypt_servers was removed. Restore its previous value")
                   : 0;
    }
    struct keyring *ring = NULL;
    const int rc = keyring_from_list(&ring, list, NULL);
    const bool is_compatible = rc == 0 && keyring_has_primary_of(ring, running->ring) &&
                               keyring_has_primary_of(running->ring, ring);
    keyring_free(ring);
    return is_compatible ? 0
                         : err_set(e, rc != 0 ? rc : E_INVAL,
                                   "encrypt_servers does not match the keys in use. Restore its "
                                   "previous value. To replace the key, use three rolling restarts "
                                   "with the values OLD,NEW, then NEW,OLD, then NEW");
}

int restart_check(const struct daemon *d,
                  const struct config *next,
                  const struct identities *files,
                  bool *may_change,
                  struct errmsg *e)
{
    *may_change = true;
    int rc = next->disable_keyring_file || next->dev ? 0 : restart_check_keyring(d, e);
    if (rc != 0) {
        return rc;
    }
    rc = restart_check_place(d, next, e);
    rc = rc == 0 ? restart_check_server_key(d, next->encrypt_servers, e) : rc;
    /* identities_reread() checks the files that the running settings name. */
    if (rc == 0 && tls_identity_has_same_settings(d->identities.rpc, files->rpc)) {
        *may_change = slice_str(next->encrypt_servers).len == 0 &&
                      slice_str(d->config->encrypt_servers).len > 0; /* it may become required */
        return 0;
    }
    struct repl_info info;
    repl_info(d->repl, &info);
    const char *conflict =
        rc == 0 ? tls_identity_conflict(d->identities.rpc, files->rpc, info.peers > 1) : NULL;
    if (conflict != NULL) {
        rc = err_set(e, E_INVAL,
                     "handshakes would fail with the changed tls.internal_rpc: %s. Correct "
                     "cert_file, key_file, ca_file or the verify settings. To replace the CA, "
                     "first add the new one to the CA file of all servers",
                     conflict);
    }
    /* Without a leader, the others may reject the running settings, and the files may correct them.
     */
    return info.leader_id != 0 ? rc : 0;
}
