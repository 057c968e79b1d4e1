/* The names of a setting share one field of struct config. Each field has a record of the name and
 * the source of its value, and the setting's row decides whether a new value replaces it. */
#include "agent/config/config_precedence.h"

#include <string.h>
#include <strings.h>

struct config_assignment {
    struct config_assignment *next;
    struct setting_key key;
    const char *origin;
    unsigned source; /* the value of c->source_count */
    bool is_flag;
};

/* Returns the record of the field that @path names, or NULL if no source has set it. */
static struct config_assignment *precedence_find(const struct config *c, const char *path)
{
    const struct setting *setting = setting_find(path).setting;
    struct config_assignment *a = c->assignments;
    while (a != NULL && a->key.setting != setting) {
        a = a->next;
    }
    return a;
}

/* Returns true for the most restrictive value of a setting with ALIAS_UNLESS_WEAKER. */
static bool precedence_is_strict(const struct setting_key *k, const union setting_scalar *v)
{
    if (k->type == SETTING_STRING) {
        return strcasecmp(v->text, "deny") == 0 || strcmp(v->text, "TLSv1_3") == 0 ||
               strcmp(v->text, "tls13") == 0;
    }
    return k->type == SETTING_BOOL ? v->truth : v->choice == CONFIG_ON;
}

/* A value with its name and source. */
struct config_candidate {
    struct config_assignment from;
    union setting_scalar value;
};

static bool precedence_is_empty(const struct config_candidate *x)
{
    return x->from.key.type == SETTING_STRING && x->value.text[0] == '\0';
}

static bool precedence_keeps_earlier(const struct config_candidate *earlier,
                                     const struct config_candidate *later)
{
    const struct setting *setting = later->from.key.setting;
    const enum setting_alias_rule rule = setting->alias_rule;
    const unsigned earlier_alias = earlier->from.key.alias;
    const unsigned alias = later->from.key.alias;
    const bool is_same_source = earlier->from.source == later->from.source;
    /* Without a management token, anyone could bootstrap the ACLs of a new cluster. */
    if (setting->offset == offsetof(struct config, acl_management) && alias != earlier_alias &&
        (earlier->value.text[0] == '\0' || later->value.text[0] == '\0')) {
        return later->value.text[0] == '\0';
    }
    if (earlier_alias != 0 && alias != 0) {
        return is_same_source && earlier_alias < alias;
    }
    /* Templates write "" for an unset variable, which must not discard a policy or an address. */
    if (alias == 0) {
        return earlier_alias != 0 && rule != ALIAS_OVERRIDES && precedence_is_empty(later);
    }
    if (rule != ALIAS_OVERRIDES && precedence_is_empty(earlier)) {
        return false;
    }
    return is_same_source || rule == ALIAS_NEVER ||
           (rule == ALIAS_UNLESS_WEAKER &&
            precedence_is_strict(&earlier->from.key, &earlier->value));
}

/* Appends a text such as `data_dir = "/srv" from a.hcl`. */
static void precedence_describe(struct buf *out, const struct config_candidate *x)
{
    const struct setting_key *k = &x->from.key;
    buf_add_str(out, k->name);
    if (k->type == SETTING_STRING) {
        buf_printf(out, " = \"%.128s\"", x->value.text);
    } else if (k->type != SETTING_SECRET) {
        buf_add_str(out, " = ");
        setting_format(out, k->setting, &x->value);
    }
    buf_printf(out, " from %.256s", x->from.origin);
}

/* Warns about a discarded value, except that a file may override the same key of another file, and
 * a flag that of another flag. */
static void precedence_report(struct config *c,
                              const struct config_candidate *applied,
                              const struct config_candidate *discarded)
{
    const struct config_assignment *a = &applied->from;
    const struct config_assignment *b = &discarded->from;
    if ((a->key.alias == b->key.alias && a->source != b->source && a->is_flag == b->is_flag) ||
        setting_equal(a->key.setting, &applied->value, &discarded->value)) {
        return;
    }
    struct buf text = BUF_INIT;
    precedence_describe(&text, applied);
    buf_add_str(&text, " overrides ");
    precedence_describe(&text, discarded);
    if (buf_ok(&text)) {
        config_warn(c, "%.*s; remove one of them", (int)text.len, text.p);
    }
    buf_fini(&text);
}

int config_assign(const struct place *p, const struct setting_key *k, json_t *v)
{
    struct config *c = p->c;
    void *field = setting_member(k->setting, c);
    const size_t size = k->setting->size;
    if (!setting_is_scalar(k->setting)) {
        return config_read_value(p, k, v, field);
    }
    struct config_candidate later = {.from = {.key = *k,
                                              .origin = config_strdup(c, p->origin),
                                              .source = c->source_count,
                                              .is_flag = c->reading_flags}};
    const int rc = config_read_value(p, k, v, &later.value);
    if (rc != 0) {
        return rc;
    }
    struct config_assignment *record = precedence_find(c, k->name);
    if (record == NULL) {
        record = config_alloc(c, sizeof *record);
        record->next = c->assignments;
        c->assignments = record;
    } else {
        struct config_candidate earlier = {.from = *record};
        memcpy(&earlier.value, field, size);
        if (precedence_keeps_earlier(&earlier, &later)) {
            precedence_report(c, &earlier, &later);
            return 0;
        }
        precedence_report(c, &later, &earlier);
    }
    later.from.next = record->next;
    *record = later.from;
    memcpy(field, &later.value, size);
    return 0;
}

/* ---- conflicts between different settings ---- */

/* Reports that the setting @applied overrides the setting @discarded, if both were given. */
static void precedence_report_pair(struct config *c, const char *applied, const char *discarded)
{
    const struct config_assignment *a = precedence_find(c, applied);
    const struct config_assignment *b = precedence_find(c, discarded);
    if (a != NULL && b != NULL) {
        config_warn(c, "%s from %s overrides %s from %s; remove one of them", a->key.name,
                    a->origin, b->key.name, b->origin);
    }
}

static void precedence_check_acl_datacenter(struct config *c)
{
    if (c->acl_datacenter == NULL) {
        return;
    }
    if (c->acl_datacenter[0] == '\0') {
        if (c->acl_enabled != CONFIG_ON) {
            config_warn(c,
                        "an empty acl_datacenter does not enable ACLs, although it does in Consul; "
                        "replace it with acl.enabled");
        }
        return;
    }
    if (c->acl_enabled == CONFIG_OFF) {
        precedence_report_pair(c, "acl_datacenter", "acl.enabled");
    }
    if (c->primary_datacenter != NULL && c->primary_datacenter[0] != '\0' &&
        strcasecmp(c->primary_datacenter, c->acl_datacenter) != 0) {
        precedence_report_pair(c, "primary_datacenter", "acl_datacenter");
    }
}

/* The alias of a port's setting takes precedence over tls.defaults, as that setting does. */
static void precedence_check_tls_default(struct config *c, const char *alias, const char *general)
{
    const struct config_assignment *own = precedence_find(c, alias);
    const struct config_assignment *shared = precedence_find(c, general);
    if (own != NULL && shared != NULL && own->key.alias != 0 && shared->key.alias == 0 &&
        !setting_equal(own->key.setting, setting_value(own->key.setting, c),
                       setting_value(shared->key.setting, c))) {
        precedence_report_pair(c, alias, general);
    }
}

/* Warns if the values of @block come from several sources. */
static void precedence_check_merged_block(struct config *c, const char *block)
{
    const struct config_assignment *other = NULL;
    for (const struct config_assignment *a = c->assignments; a != NULL; a = a->next) {
        if (strncmp(a->key.name, block, strlen(block)) != 0) {
            continue;
        }
        if (other != NULL && other->source != a->source) {
            config_warn(c,
                        "%s is merged from %s and %s, although Consul uses only the last block; "
                        "combine the blocks",
                        block, a->origin, other->origin);
            return;
        }
        other = a;
    }
}

/* Warns if the address @path has the value of its alias for IPv4. */
static void precedence_check_address(struct config *c, const char *path, const char *value)
{
    const struct config_assignment *a = precedence_find(c, path);
    if (a != NULL && a->key.alias != 0 && value[0] != '\0') {
        config_warn(c, "%s from %s sets %s, although Consul sets only a tagged address; use %s",
                    a->key.name, a->origin, path, path);
    }
}

void config_warn_of_conflicts(struct config *c)
{
    precedence_check_acl_datacenter(c);
    precedence_check_tls_default(c, "verify_incoming_https", "tls.defaults.verify_incoming");
    precedence_check_tls_default(c, "verify_incoming_rpc", "tls.defaults.verify_incoming");
    precedence_check_tls_default(c, "verify_server_hostname",
                                 "tls.defaults.verify_server_hostname");
    precedence_check_merged_block(c, "dns_config.soa");
    precedence_check_merged_block(c, "locality");
    precedence_check_address(c, "advertise_addr", c->advertise_addr);
    precedence_check_address(c, "advertise_addr_wan", c->advertise_addr_wan);
    if (c->checks.scripts_remote && !c->checks.scripts_local) {
        precedence_report_pair(c, "enable_script_checks", "enable_local_script_checks");
    }
}
