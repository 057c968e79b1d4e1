/* The default data directory is used for as long as it contains data. It is then the directory that
 * the agent used last, even if data_dir contains data too.
 *
 * The packaged file is recognized by its content. Under a name that sorts first, it would add
 * bootstrap_expect = 1 to every installation whose operator has replaced rollcall.json. */
#include "agent/config/packaged_defaults.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "agent/config/config_load.h"
#include "base/text/text_file.h"

enum { VALUE_MAX = 1022 };

/* These must match deploy/debian/rollcall.json. */
static const char packaged_name[] = "rollcall.json";
static const char packaged_text[] =
    "{\n"
    "    \"server\": true,\n"
    "    \"bootstrap_expect\": 1,\n"
    "    \"bind_addr\": \"127.0.0.1\"\n"
    "}\n";

/* Sets @key to the first line of the file @path, which keeps a secret out of the process list. */
static int packaged_set_from_file(struct config *c,
                                  const char *key,
                                  const char *path,
                                  struct errmsg *e)
{
    struct buf text = BUF_INIT;
    int rc = text_file_read(path, CONFIG_FILE_MAX, 0, &text, e);
    buf_add_char(&text, '\0');
    const size_t len = rc == 0 && buf_ok(&text) ? strcspn(text.p, "\r\n") : 0;
    if (rc != 0) {
        err_prefix(e, "-default: cannot read %s", path);
    } else if (len == 0 || len > VALUE_MAX) {
        rc = err_set(e, E_INVAL, "-default: %s must have a line of 1 to %d bytes", path, VALUE_MAX);
    } else {
        text.p[len] = '\0';
        rc = config_set_text(c, key, text.p, "-default", e);
    }
    text_file_wipe(&text);
    return rc;
}

int packaged_defaults_load(struct config *c, const struct flag_list *defaults, struct errmsg *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < defaults->n; i++) {
        const char *item = defaults->items[i];
        const size_t key_len = strcspn(item, "=");
        if (key_len == 0 || item[key_len] != '=') {
            return err_set(e, E_INVAL, "-default: \"%s\" must have the form KEY=VALUE", item);
        }
        const char *key = memcpy(config_alloc(c, key_len + 1), item, key_len);
        const char *value = item + key_len + 1;
        rc = value[0] == '@' ? packaged_set_from_file(c, key, value + 1, e)
                             : config_set_text(c, key, value, "-default", e);
    }
    c->assignments = NULL; /* any name of a setting overrides its default, without a warning */
    return rc;
}

/* Returns true unless the file is known to be missing. */
static bool packaged_may_exist(const char *directory, const char *name)
{
    char path[PATH_MAX];
    const int len = snprintf(path, sizeof path, "%s/%s", directory, name);
    return (size_t)len < sizeof path && (access(path, F_OK) == 0 || errno != ENOENT);
}

static bool packaged_is_same_directory(const char *first, const char *second)
{
    struct stat a;
    struct stat b;
    return stat(first, &a) == 0 && stat(second, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

static bool packaged_has_data(const char *directory)
{
    return packaged_may_exist(directory, "node-id") ||
           packaged_may_exist(directory, "local-state.bin");
}

/* Returns the device of @directory/@name, or that of its nearest existing parent. */
static dev_t packaged_device(const char *directory, const char *name)
{
    char path[PATH_MAX];
    struct stat st = {.st_dev = 0};
    (void)snprintf(path, sizeof path, "%s/%s/%s", directory[0] == '/' ? "/" : ".", directory, name);
    for (char *slash; stat(path, &st) != 0 && (slash = strrchr(path, '/')) != NULL;) {
        *slash = '\0';
    }
    return st.st_dev;
}

/* In a container, new data outside of the volume would be lost when the container is replaced. */
static bool packaged_would_miss_volume(const char *data_dir, const char *default_dir)
{
    return packaged_device(default_dir, ".") != packaged_device(default_dir, "..") &&
           packaged_device(data_dir, ".") == packaged_device("/", ".") &&
           !packaged_has_data(data_dir);
}

void packaged_defaults_keep_data(struct config *c, const char *default_dir)
{
    if (default_dir == NULL) {
        return;
    }
    if (c->data_dir == NULL || c->data_dir[0] == '\0') {
        c->data_dir = default_dir;
    }
    if (!packaged_has_data(default_dir) && packaged_would_miss_volume(c->data_dir, default_dir)) {
        config_warn(c,
                    "data_dir has no effect, because a volume is mounted at %s, but none at %s. "
                    "Mount the volume there, or use -data-dir",
                    default_dir, c->data_dir);
        c->data_dir = default_dir;
    }
    if (!packaged_has_data(default_dir) || packaged_is_same_directory(c->data_dir, default_dir)) {
        return;
    }
    config_warn(c,
                "data_dir has no effect, because this agent's data is in %s. To use %s, finalize "
                "any upgrade, stop the agent, and move all files there. See \"Move the data "
                "directory\" in docs/guides/install.md",
                default_dir, c->data_dir);
    c->data_dir = default_dir;
}

int packaged_defaults_check_access(const struct config *c, struct errmsg *e)
{
    const bool has_chosen = c->acl_enabled == CONFIG_OFF ||
                            (c->acl_enabled == CONFIG_ON && c->acl_default_policy != NULL);
    const bool is_closed = strcmp(c->client_addr, "127.0.0.1") == 0 ||
                           (c->port_http < 0 && (c->port_https < 0 || c->https.verify_incoming));
    /* The data of an existing cluster records whether it has ACLs. */
    if (has_chosen || is_closed || !c->server || c->data_dir == NULL ||
        packaged_may_exist(c->data_dir, "raft/cluster")) {
        return 0;
    }
    return err_set(e, E_INVAL,
                   "a new server needs a management token or anonymous access. Use one of:\n"
                   "  [ -s management.token ] || (umask 077; uuidgen >management.token);\n"
                   "    docker run -e ROLLCALL_MANAGEMENT_TOKEN=\"$(cat management.token)\" ...\n"
                   "  docker run -e ROLLCALL_LOCAL_CONFIG='{\"acl\":{\"enabled\":false}}' ...");
}

bool packaged_file_is_unedited(const char *directory)
{
    char path[PATH_MAX];
    struct buf text = BUF_INIT;
    struct stat status;
    const int len = snprintf(path, sizeof path, "%s/%s", directory, packaged_name);
    /* Loading the file reports an error. A pipe can be read only once. */
    const bool is_unedited =
        (size_t)len < sizeof path && stat(path, &status) == 0 && S_ISREG(status.st_mode) &&
        file_read(path, sizeof packaged_text, FILE_NO_WAIT, &text, NULL) == 0 &&
        slice_is(buf_slice(&text), packaged_text);
    text_file_wipe(&text);
    return is_unedited;
}

void packaged_defaults_sort_first(const char *directory, struct dirent **names, int count)
{
    for (int i = 1; i < count; i++) {
        struct dirent *entry = names[i];
        if (strcmp(entry->d_name, packaged_name) == 0 && packaged_file_is_unedited(directory)) {
            memmove(names + 1, names, (size_t)i * sizeof(struct dirent *));
            names[0] = entry;
        }
    }
}
