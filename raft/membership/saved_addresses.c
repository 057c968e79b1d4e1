/* The file has one line for each server: its Raft ID in decimal, a space and its address. It does
 * not exist until a server has moved. */
#include "raft/membership/saved_addresses.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/durable.h"
#include "base/log/log.h"
#include "raft/core.h"
#include "raft/membership/saved_addresses_file.h"
#include "registry/feature.h"
#include "transport/address.h"

enum { CHECK_MS = 250, RETRY_MS = 5000, LINE_SIZE = WIRE_ADDRESS + 24 };

static struct saved_address *saved_addresses_find(struct saved_addresses *saved, uint64_t raft_id)
{
    for (unsigned i = 0; i < saved->count; i++) {
        if (saved->items[i].raft_id == raft_id) {
            return &saved->items[i];
        }
    }
    return NULL;
}

/* Drops the entries of removed servers, and adds new servers with their configured address. */
static void saved_addresses_follow_configuration(struct repl *repl)
{
    struct saved_addresses *saved = &repl->saved_addresses;
    const struct raft_configuration *conf = &repl->raft.configuration;
    for (unsigned i = saved->count; i-- > 0;) {
        bool is_member = false;
        for (unsigned k = 0; k < conf->n; k++) {
            is_member = is_member || conf->servers[k].id == saved->items[i].raft_id;
        }
        if (!is_member) {
            saved->items[i] = saved->items[--saved->count];
            saved->is_dirty = saved->is_dirty || saved->has_file;
        }
    }
    for (unsigned i = 0; i < conf->n && saved->count < PEERS_MAX; i++) {
        const struct raft_server *server = &conf->servers[i];
        if (server->id != repl->options.id && saved_addresses_find(saved, server->id) == NULL) {
            struct saved_address *item = &saved->items[saved->count++];
            item->raft_id = server->id;
            (void)snprintf(item->address, WIRE_ADDRESS, "%s", server->address); /* same limit */
            saved->is_dirty = saved->is_dirty || saved->has_file;
        }
    }
}

/* Applies one line of the file. An invalid line has no effect. */
static void saved_addresses_parse(struct saved_addresses *saved, char *line)
{
    char *end = NULL;
    struct server_address parsed;
    struct saved_address *item = saved_addresses_find(saved, strtoull(line, &end, 10));
    char *newline = strchr(end, '\n');
    if (item == NULL || *end != ' ' || newline == NULL || newline - end > WIRE_ADDRESS) {
        return;
    }
    *newline = '\0';
    if (server_address_parse(end + 1, 1, 0, &parsed) == 0) {
        memcpy(item->address, end + 1, (size_t)(newline - end));
    }
}

static void saved_addresses_read(struct repl *repl)
{
    char path[PATH_MAX];
    char line[LINE_SIZE];
    FILE *file = saved_addresses_path(repl->dir, path) ? fopen(path, "re") : NULL;
    if (file == NULL) {
        return;
    }
    repl->saved_addresses.has_file = true;
    for (unsigned i = 0; i < PEERS_MAX && fgets(line, sizeof line, file) != NULL; i++) {
        saved_addresses_parse(&repl->saved_addresses, line);
    }
    (void)fclose(file); /* it was only read */
}

static int saved_addresses_write(const struct repl *repl, struct errmsg *e)
{
    const struct saved_addresses *saved = &repl->saved_addresses;
    char path[PATH_MAX];
    if (!saved_addresses_path(repl->dir, path)) {
        return err_set(e, E_INVAL, "the path is too long");
    }
    struct buf text = BUF_INIT;
    for (unsigned i = 0; i < saved->count; i++) {
        buf_printf(&text, "%" PRIu64 " %s\n", saved->items[i].raft_id, saved->items[i].address);
    }
    struct durable_file file = {.path = path};
    const int rc = buf_ok(&text) ? durable_replace(&file, buf_slice(&text), e)
                                 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&text);
    return rc;
}

/* A server that responds is in the table of peers, and a failure needs no action. */
static void saved_addresses_on_tried(void *arg, int status, const char *text)
{
    (void)arg, (void)status, (void)text;
}

void saved_addresses_start(struct repl *repl)
{
    struct saved_addresses *saved = &repl->saved_addresses;
    const struct raft_configuration *conf = &repl->raft.configuration;
    if (repl->peers == NULL) {
        return;
    }
    saved_addresses_follow_configuration(repl);
    saved_addresses_read(repl);
    for (unsigned i = 0; i < saved->count; i++) {
        peers_know(repl->peers, saved->items[i].raft_id, saved->items[i].address);
    }
    for (unsigned i = 0; i < conf->n; i++) {
        const struct saved_address *item = saved_addresses_find(saved, conf->servers[i].id);
        if (item != NULL && strcmp(item->address, conf->servers[i].address) != 0) {
            peers_join(repl->peers, conf->servers[i].address, saved_addresses_on_tried, NULL);
        }
    }
}

void saved_addresses_step(struct repl *repl)
{
    struct saved_addresses *saved = &repl->saved_addresses;
    const uint64_t now_ms = core_now_ms(repl);
    if (!repl->running || now_ms < saved->check_ms) {
        return;
    }
    saved->check_ms = now_ms + CHECK_MS;
    saved_addresses_follow_configuration(repl);
    for (unsigned i = 0; i < saved->count; i++) {
        struct saved_address *item = &saved->items[i];
        const struct peer *peer = peers_find(repl->peers, item->raft_id);
        if (peer != NULL && peer->has_hello && strcmp(peer->address, item->address) != 0) {
            memcpy(item->address, peer->address, sizeof item->address);
            saved->is_dirty = true;
        }
    }
    if (!saved->is_dirty) {
        return;
    }
    struct errmsg e;
    saved->is_dirty = saved_addresses_write(repl, &e) != 0;
    if (saved->is_dirty && !saved->has_failed) {
        log_warn("raft", "Cannot save the addresses of the other servers, will retry: error=\"%s\"",
                 e.text);
    }
    saved->has_file = saved->has_file || !saved->is_dirty;
    saved->has_failed = saved->is_dirty;
    saved->check_ms = now_ms + (saved->has_failed ? RETRY_MS : CHECK_MS);
}
