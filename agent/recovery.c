/* A file that was applied but not yet renamed when the machine went down is met again: then the
 * configuration is what it asks for already, and only the renaming is left. */
#include "agent/recovery.h"

#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "agent/reconciler/raft_id.h"
#include "base/log/log.h"
#include "base/text/json_member.h"
#include "base/text/syntax_error.h"
#include "base/text/text_file.h"
#include "raft/log/file.h"

enum { FILE_MAX = 64 * 1024 };
static const char NAME[] = "peers.json";

static int recovery_add(struct recovery_set *set,
                        uint64_t id,
                        const char *address,
                        size_t len,
                        bool voter,
                        struct errmsg *e)
{
    if (set->n == RECOVER_SERVERS_MAX) {
        return err_set(e, E_INVAL, "more than %d servers", (int)RECOVER_SERVERS_MAX);
    }
    struct recover_server *s = &set->servers[set->n];
    if (len == 0 || len >= sizeof s->address || memchr(address, ':', len) == NULL) {
        return err_set(e, E_INVAL, "\"%.*s\" is not a valid address (expected host:port)", (int)len,
                       address);
    }
    *s = (struct recover_server){.id = id, .voter = voter};
    memcpy(s->address, address, len);
    set->n++;
    return 0;
}

int recovery_parse_flag(struct recovery_set *out, const char *text, struct errmsg *e)
{
    *out = (struct recovery_set){.n = 0};
    for (const char *p = text; *p != '\0';) {
        size_t len = strcspn(p, ",");
        size_t id_len = strcspn(p, "=,");
        uint64_t id = raft_id_of(slice_of(p, id_len));
        if (id == 0 || p[id_len] != '=') {
            return err_set(e, E_INVAL, "-servers: \"%.*s\" is not NODE_ID=HOST:PORT", (int)len, p);
        }
        int rc = recovery_add(out, id, p + id_len + 1, len - id_len - 1, true, e);
        if (rc != 0) {
            err_prefix(e, "-servers");
            return rc;
        }
        p += len + (p[len] == ',' ? 1 : 0);
    }
    return out->n > 0 ? 0 : err_set(e, E_INVAL, "-servers: the list is empty");
}

/* Only an address: who is that? */
static int recovery_add_address(struct recovery_set *out,
                                const char *text,
                                const struct recover_state *known,
                                uint64_t self,
                                const char *address,
                                struct errmsg *e)
{
    uint64_t id = strcmp(text, address) == 0 ? self : 0;
    for (unsigned i = 0; id == 0 && i < known->n_servers; i++) {
        if (strcmp(known->servers[i].address, text) == 0) {
            id = known->servers[i].id;
        }
    }
    if (id == 0) {
        return err_set(e, E_INVAL,
                       "the Raft log has no server at \"%.100s\": use an object with the server's "
                       "id and address",
                       text);
    }
    return recovery_add(out, id, text, strlen(text), true, e);
}

static int add_object(struct recovery_set *out, json_t *item, struct errmsg *e)
{
    const char *id = json_string_value(json_member(item, "id"));
    const char *at = json_string_value(json_member(item, "address"));
    json_t *non_voter = json_member(item, "non_voter");
    non_voter = json_is_null(non_voter) ? NULL : non_voter;
    uint64_t raft_id = id == NULL ? 0 : raft_id_of(slice_str(id));
    if (raft_id == 0 || at == NULL || (non_voter != NULL && !json_is_boolean(non_voter))) {
        return err_set(e, E_INVAL,
                       "an item is not {\"id\": NODE_ID, \"address\": \"HOST:PORT\", "
                       "\"non_voter\": false}");
    }
    return recovery_add(out, raft_id, at, strlen(at), !json_is_true(non_voter), e);
}

int recovery_parse_json(struct recovery_set *out,
                        const char *text,
                        size_t len,
                        const struct recover_state *known,
                        uint64_t self,
                        const char *address,
                        struct errmsg *e)
{
    json_error_t why;
    *out = (struct recovery_set){.n = 0};
    struct buf decoded = BUF_INIT;
    buf_add(&decoded, text, len);
    int rc = text_file_decode(&decoded, 0, e);
    json_t *root = rc == 0 ? json_loadb(decoded.len == 0 ? "" : decoded.p, decoded.len,
                                        JSON_REJECT_DUPLICATES, &why)
                           : NULL;
    if (rc == 0 && root == NULL) {
        rc = syntax_json_error(buf_slice(&decoded), &why, e);
    }
    buf_fini(&decoded);
    if (rc != 0) {
        return rc;
    }
    rc = json_is_array(root) ? 0 : err_set(e, E_INVAL, "expected a list of servers");
    for (size_t i = 0; rc == 0 && i < json_array_size(root); i++) {
        json_t *item = json_array_get(root, i);
        const char *string = json_string_value(item);
        rc = string != NULL ? recovery_add_address(out, string, known, self, address, e)
                            : add_object(out, item, e);
    }
    if (rc == 0 && out->n == 0) {
        rc = err_set(e, E_INVAL, "the list of servers is empty");
    }
    json_decref(root);
    return rc;
}

static int put_away(const struct datadir *d, const char *path, struct errmsg *e)
{
    char to[sizeof d->raft + 64];
    char stamp[32];
    time_t now = time(NULL);
    struct tm tm;
    (void)strftime(stamp, sizeof stamp, "%Y%m%dT%H%M%SZ", gmtime_r(&now, &tm)); /* fits */
    (void)snprintf(to, sizeof to, "%s/%s.applied-%s", d->raft, NAME, stamp);    /* fits */
    if (rename(path, to) != 0 || file_ops_posix.sync_dir(d->raft) != 0) {
        return err_set(e, err_from_errno(errno), "cannot rename %s to %s: %s", path, to,
                       strerror(errno));
    }
    return 0;
}

static int recovery_apply(const struct datadir *d,
                          const char *text,
                          size_t len,
                          uint64_t id,
                          const char *address,
                          struct errmsg *e)
{
    struct recover_state state;
    struct recovery_set set;
    int rc = recover_look(d->raft, id, &state, e);
    rc = rc == 0 ? recovery_parse_json(&set, text, len, &state, id, address, e) : rc;
    if (rc != 0 || recover_is_done(&state, set.servers, set.n)) {
        return rc;
    }
    log_warn("raft",
             "Recovering the cluster with the servers in peers.json: servers=%u last_index=%" PRIu64
             " last_term=%" PRIu64,
             set.n, state.last_index, state.last_term);
    return recover_apply(d->raft, id, set.servers, set.n, &state, e);
}

int recovery_peers_json(const struct datadir *d, uint64_t id, const char *address, struct errmsg *e)
{
    char path[sizeof d->raft + 16];
    char *text = NULL;
    size_t len = 0;
    (void)snprintf(path, sizeof path, "%s/%s", d->raft, NAME); /* fits */
    int rc = file_slurp(&file_ops_posix, d->raft, NAME, FILE_MAX, &text, &len, e);
    if (rc == E_NOTFOUND) {
        struct stat link;
        return lstat(path, &link) != 0
                   ? 0
                   : err_set(e, E_INVAL, "%s is a broken symbolic link; fix or delete it", path);
    }
    rc = rc == 0 ? recovery_apply(d, text, len, id, address, e) : rc;
    free(text);
    if (rc != 0) {
        err_prefix(e, "%s", path);
        return rc;
    }
    return put_away(d, path, e);
}
