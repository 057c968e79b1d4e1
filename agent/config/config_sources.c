/* ROLLCALL_LOCAL_CONFIG counts like one more file, after all others: containers bring configuration
 * so without a volume. ROLLCALL_ENCRYPT and ROLLCALL_MANAGEMENT_TOKEN are read last and only fill
 * gaps: a value in a file or flag wins over them. */
#include "agent/config/config_sources.h"

#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "agent/config/config_load.h"
#include "agent/config/config_recursors.h"
#include "agent/config/packaged_defaults.h"

/* Variables that may hold secrets. They are taken out of the environment, where programs that this
 * one starts, and core files, would have them. */
struct variable {
    const char *name;
    char *kept; /* a reload finds the environment empty */
};
static struct variable variable_encrypt = {.name = "ROLLCALL_ENCRYPT"};
static struct variable variable_token = {.name = "ROLLCALL_MANAGEMENT_TOKEN"};
static struct variable variable_config = {.name = "ROLLCALL_LOCAL_CONFIG"};

/* What it says, or NULL. */
static const char *variable_take(struct variable *v)
{
    char *given = getenv(v->name);
    if (given != NULL) {
        size_t n = strlen(given) + 1;
        v->kept = OPENSSL_secure_malloc(n);
        v->kept = v->kept == NULL ? malloc(n) : v->kept; /* longer than there is room for secrets */
        v->kept = v->kept == NULL ? NULL : memcpy(v->kept, given, n);
        explicit_bzero(given, n);
        (void)unsetenv(v->name); /* fails only for a bad name */
    }
    return v->kept;
}

/* Loads either the flags that append to a list, or the other flags. */
static int load_flags(struct config *c,
                      const struct config_sources *from,
                      bool lists,
                      struct errmsg *e)
{
    for (size_t i = 0; i < from->flags.n; i++) {
        const struct flag_note *n = &from->flags.items[i];
        if ((setting_find(from->key_of_flag(n->flag)).type == SETTING_STRINGS) != lists) {
            continue;
        }
        char origin[64];
        (void)snprintf(origin, sizeof origin, "-%s", n->flag); /* names are short literals */
        int rc = config_set_text(c, from->key_of_flag(n->flag), n->value, origin, e);
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

static int load_in_order(struct config *c, const struct config_sources *from, struct errmsg *e)
{
    const char *format = from->format == NULL ? "" : from->format;
    if (format[0] != '\0' && strcmp(format, "json") != 0 && strcmp(format, "hcl") != 0) {
        return err_set(e, E_INVAL, "-config-format: '%s' is not json or hcl", format);
    }
    const char *default_dir = c->data_dir;
    for (size_t i = 0; i < from->files.n; i++) {
        int rc = config_load_path(c, from->files.items[i], format, e);
        if (rc != 0) {
            return rc;
        }
    }
    const char *local = variable_take(&variable_config);
    int rc = local == NULL || local[0] == '\0'
                 ? 0
                 : config_load_text(c, local, strlen(local), variable_config.name, e);
    const char *dir_before_flags = c->data_dir;
    c->reading_flags = true;
    rc = rc == 0 ? load_flags(c, from, false, e) : rc;
    for (size_t i = 0; rc == 0 && i < from->hcl.n; i++) {
        rc = config_load_hcl(c, slice_str(from->hcl.items[i]), "-hcl", e);
    }
    if (c->data_dir == dir_before_flags) {
        packaged_defaults_keep_data(c, default_dir);
    }
    return rc;
}

/* Returns true if @c has a setting that a client agent rejects. */
static bool has_server_settings(const struct config *c)
{
    return c->bootstrap || c->bootstrap_expect != 0 || c->non_voter || c->auto_encrypt_allow ||
           c->encrypt_servers != NULL;
}

static bool skip_lookup(const char *host, char address[INET6_ADDRSTRLEN])
{
    (void)host;
    address[0] = '\0';
    return false;
}

/* Enables ACLs that deny by default, with @token as the management token. */
static void apply_management_token(struct config *c, const char *token)
{
    c->acl_enabled = c->acl_enabled == CONFIG_UNSET ? CONFIG_ON : c->acl_enabled;
    c->acl_default_policy =
        slice_str(c->acl_default_policy).len > 0 ? c->acl_default_policy : "deny";
    c->acl_management = slice_str(c->acl_management).len > 0 ? c->acl_management : token;
    if (c->acl_enabled == CONFIG_OFF || strcmp(token, c->acl_management) != 0) {
        config_warn(c, "the acl settings override %s; remove one of them", variable_token.name);
    }
}

int config_sources_load(struct config *c, const struct config_sources *from, struct errmsg *e)
{
    config_init(c, from->dev);
    int rc = load_flags(c, from, true, e); /* as in Consul, -recursor precedes those of files */
    const char *built_in_address = c->client_addr;
    rc = rc == 0 ? packaged_defaults_load(c, &from->defaults, e) : rc;
    const bool has_default_address = c->client_addr != built_in_address;
    rc = rc == 0 ? load_in_order(c, from, e) : rc;
    const char *secret =
        variable_take(&variable_encrypt); /* also after an error: it must not stay there */
    const char *token = variable_take(&variable_token);
    if (rc != 0) {
        return rc;
    }
    if (token != NULL && token[0] != '\0') {
        apply_management_token(c, token);
    }
    c->encrypt = c->encrypt == NULL ? secret : c->encrypt;
    if (secret != NULL && secret[0] != '\0' && strcmp(secret, c->encrypt) != 0) {
        config_warn(c, "encrypt overrides %s; remove one of them", variable_encrypt.name);
    }
    if ((c->data_dir == NULL || c->data_dir[0] == '\0') && from->data_dir != NULL) {
        c->data_dir = from->data_dir;
    }
    c->server = c->server || (from->server && has_server_settings(c));
    rc = from->skip_lookups ? config_expand_recursors(c, skip_lookup, e) : 0;
    rc = rc == 0 ? config_finish(c, e) : rc;
    return rc == 0 && has_default_address ? packaged_defaults_check_access(c, e) : rc;
}

int config_sources_reload(struct config *c, const struct config_sources *from, struct errmsg *e)
{
    for (size_t i = 0; i < from->files.n; i++) {
        const int rc = config_check_rereadable(from->files.items[i], e);
        if (rc != 0) {
            config_init(c, from->dev);
            return rc;
        }
    }
    return config_sources_load(c, from, e);
}
