/* Files and flags into struct config, steered by the rows of agent/settings/.
 *
 * jansson parses; place_value() walks the objects and looks each key up under its dotted path. An
 * object given as a list of objects counts as those objects in turn, as in Consul. */
#include "agent/config/config_load.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "agent/config/config_precedence.h"
#include "agent/config/config_unused.h"
#include "base/text/flags.h"
#include "base/text/hcl.h"
#include "base/text/syntax_error.h"
#include "base/text/text_file.h"

enum { PATH_MAX_LEN = 192, DEPTH_MAX = 16 };

static int config_unknown_key(const struct place *p, const char *path)
{
    return place_unknown_key(p, path, setting_suggest(path));
}

static int place_object(const struct place *p, const char *prefix, json_t *object, unsigned depth);

/* An object, or a list of objects. */
static int place_objects(const struct place *p, const char *path, json_t *v, unsigned depth)
{
    if (json_is_object(v)) {
        return place_object(p, path, v, depth + 1);
    }
    if (!json_is_array(v)) {
        return place_wrong_type(p, path, "an object", v);
    }
    for (size_t i = 0; i < json_array_size(v); i++) {
        json_t *item = json_array_get(v, i);
        if (!json_is_object(item)) {
            return place_wrong_type(p, path, "an object", item);
        }
        int rc = place_object(p, path, item, depth + 1);
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

/* `sink "name" { ... }`. There is one audit trail, so there is one sink. */
static int place_sink(const struct place *p, const char *path, json_t *v, unsigned depth)
{
    const char *name;
    json_t *sink;
    int rc = 0;
    for (size_t i = 0; config_is_repeated(v) && rc == 0 && i < json_array_size(v); i++) {
        rc = place_sink(p, path, json_array_get(v, i), depth);
    }
    if (!config_is_repeated(v) && !json_is_object(v)) {
        return place_wrong_type(p, path, "an object", v);
    }
    json_object_foreach(v, name, sink)
    {
        const char *other = p->c->audit_sink;
        if (rc == 0 && other != NULL && strcmp(other, name) != 0) {
            rc = place_refuse(p, path,
                              "%s: only one audit sink is supported: remove \"%s\" or \"%s\"", path,
                              other, name);
        }
        p->c->audit_sink = config_strdup(p->c, name);
        rc = rc == 0 ? place_objects(p, "audit", sink, depth) : rc;
    }
    return rc;
}

static int place_value(const struct place *p, const char *path, json_t *v, unsigned depth)
{
    const struct setting_key k = setting_find(path);
    if (k.name == NULL) {
        return config_unknown_key(p, path);
    }
    if (json_is_null(v)) {
        return 0;
    }
    if (k.type == SETTING_SECTION) {
        return place_objects(p, k.name, v, depth);
    }
    if (k.type == SETTING_SERVICES || k.type == SETTING_CHECKS) {
        return definitions_add(p, k.name, v, k.type == SETTING_SERVICES);
    }
    if (k.type == SETTING_WATCHES) {
        return watch_definitions_add(p, k.name, v);
    }
    const bool is_closed_port = json_number_value(v) < 0 && strncmp(k.name, "ports.", 6) == 0;
    config_record_setting(p, k.name, config_is_set(v) && !is_closed_port);
    if (k.type == SETTING_SINK) {
        return place_sink(p, k.name, v, depth);
    }
    return k.effect == SETTING_USED ? config_assign(p, &k, v) : config_read_value(p, &k, v, NULL);
}

/* gossip_lan only gives a default, so an error there does not prevent a start. */
static bool place_is_lenient(const char *path)
{
    return slice_ieq(slice_of(path, strcspn(path, ".")), SLICE_LIT("gossip_lan"));
}

static int place_object(const struct place *p, const char *prefix, json_t *object, unsigned depth)
{
    const char *key;
    json_t *v;
    if (depth > DEPTH_MAX) {
        return err_set(p->e, E_INVAL, "%s: %s: nested too deeply", p->origin, prefix);
    }
    json_object_foreach(object, key, v)
    {
        char path[PATH_MAX_LEN];
        int n = snprintf(path, sizeof path, "%s%s%s", prefix, prefix[0] == '\0' ? "" : ".", key);
        if (n < 0 || (size_t)n >= sizeof path) {
            return err_set(p->e, E_INVAL, "%s: invalid config key %.100s...", p->origin, key);
        }
        int rc = place_value(p, path, v, depth);
        if (rc == E_INVAL && place_is_lenient(path)) {
            config_warn(p->c, "%.400s; ignoring this setting", p->e->text);
        } else if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

/* Moves the member @key, if there is one, to the end of @root. Returns false without memory. */
static bool place_last(json_t *root, const char *key)
{
    const char *name;
    json_t *v;
    json_object_foreach(root, name, v)
    {
        if (strcasecmp(name, key) == 0) {
            char spelling[PATH_MAX_LEN];
            (void)snprintf(spelling, sizeof spelling, "%s", name); /* it fits */
            json_incref(v);
            (void)json_object_del(root, spelling); /* it exists */
            return json_object_set_new(root, spelling, v) == 0;
        }
    }
    return true;
}

/* As in Consul, `service` and `check` replace list items with their ID, wherever they stand. */
static int place_settings(const struct place *p, json_t *root)
{
    return place_last(root, "service") && place_last(root, "check")
               ? place_object(p, "", root, 0)
               : err_set(p->e, E_NOMEM, "%s: %s", p->origin, err_text(E_NOMEM));
}

static int place_root(struct config *c,
                      json_t *root,
                      const char *origin,
                      struct slice text,
                      struct errmsg *e)
{
    const struct place p = {c, origin, text, e};
    c->source_count++;
    const char *advice = json_is_object(json_array_get(root, 0))
                             ? "; put a list of services in an object: {\"services\": [...]}"
                             : "";
    int rc = json_is_null(root)     ? 0
             : json_is_object(root) ? place_settings(&p, root)
                                    : err_set(e, E_INVAL, "%s: expected an object, got %s%s",
                                              origin, config_type_name(root), advice);
    json_decref(root);
    return rc;
}

static bool config_is_blank(struct slice text)
{
    size_t at = 0;
    while (at < text.len && text.p[at] != '\0' && strchr(" \t\r\n", text.p[at]) != NULL) {
        at++;
    }
    return at == text.len;
}

static void config_warn_of_repeated_key(struct config *c, const char *origin, unsigned line)
{
    config_warn(c,
                "%s: line %u repeats a key; keep only one. HCL lists are concatenated, and "
                "otherwise the last value applies",
                origin, line);
}

static int load_json(struct config *c, struct slice text, const char *origin, struct errmsg *e)
{
    json_error_t why;
    json_t *root = json_loadb(text.p, text.len, JSON_DECODE_ANY | JSON_REJECT_DUPLICATES, &why);
    if (root == NULL && json_error_code(&why) == json_error_duplicate_key) {
        config_warn_of_repeated_key(c, origin, (unsigned)why.line);
        root = json_loadb(text.p, text.len, JSON_DECODE_ANY, &why);
    }
    if (root == NULL && json_error_code(&why) == json_error_null_character) {
        return err_set(e, E_INVAL, "%s: line %d: a string must not contain \\u0000", origin,
                       why.line);
    }
    if (root == NULL) {
        struct errmsg cause;
        const int rc = syntax_json_error(text, &why, &cause);
        const bool is_comment = strstr(cause.text, SYNTAX_JSON_COMMENT) != NULL;
        return err_set(e, rc, "%s: %s%s", origin, cause.text,
                       is_comment ? ", or use HCL in a .hcl file" : "");
    }
    return place_root(c, root, origin, text, e);
}

/* Loads JSON with bytes that are not UTF-8, the first of them on @line. Consul replaces each with
 * U+FFFD. That changes a value, so the operator gets a warning. */
static int load_invalid_json(struct config *c,
                             struct slice text,
                             unsigned line,
                             const char *origin,
                             struct errmsg *e)
{
    config_warn(c,
                "%.300s: line %u is not valid UTF-8, and the invalid bytes were replaced with "
                "U+FFFD; save the file as UTF-8",
                origin, line);
    struct buf valid = BUF_INIT;
    text_file_replace_invalid(&valid, text);
    const int rc = buf_ok(&valid) ? load_json(c, buf_slice(&valid), origin, e)
                                  : err_set(e, E_NOMEM, "%s: %s", origin, err_text(E_NOMEM));
    text_file_wipe(&valid);
    return rc;
}

int config_load_text(struct config *c,
                     const char *text,
                     size_t len,
                     const char *origin,
                     struct errmsg *e)
{
    const struct slice json = slice_of(text, len);
    if (config_is_blank(json)) {
        return 0; /* a file that a program made and had nothing to write into */
    }
    const unsigned invalid_line = text_file_invalid_line(json);
    return invalid_line == 0 ? load_json(c, json, origin, e)
                             : load_invalid_json(c, json, invalid_line, origin, e);
}

/* Returns true if a line that may have a comment ends in a single CR. */
static bool config_has_cr_comment(struct slice text)
{
    bool in_comment = false;
    for (size_t i = 0; i + 1 < text.len; i++) {
        const char *p = text.p + i;
        if (in_comment && p[0] == '\r' && p[1] != '\n' && p[1] != '\r') {
            return true;
        }
        in_comment = p[0] != '\n' && (in_comment || p[0] == '#' || (p[0] == '/' && p[1] == '/'));
    }
    return false;
}

int config_load_hcl(struct config *c, struct slice text, const char *origin, struct errmsg *e)
{
    json_t *root;
    size_t at = 0;
    while (at < text.len && strchr(" \t\r\n", text.p[at]) != NULL && text.p[at] != '\0') {
        at++;
    }
    if (at < text.len && text.p[at] == '{') { /* HCL takes JSON too, and tells it by its brace */
        return config_load_text(c, text.p, text.len, origin, e);
    }
    if (at < text.len && text.p[at] == '[') { /* never HCL, but a JSON list has a better error */
        root = json_loadb(text.p, text.len, 0, NULL);
        if (root != NULL) {
            return place_root(c, root, origin, text, e);
        }
    }
    if (config_has_cr_comment(text)) {
        config_warn(c, "%s: a single CR ends a comment, unlike in Consul; use LF or CRLF", origin);
    }
    unsigned replaced_line;
    int rc = hcl_parse_file(text, origin, &root, &replaced_line, e);
    if (replaced_line != 0) {
        config_warn_of_repeated_key(c, origin, replaced_line);
    }
    return rc == 0 ? place_root(c, root, origin, text, e) : rc;
}

int config_set_text(struct config *c,
                    const char *key,
                    const char *text,
                    const char *origin,
                    struct errmsg *e)
{
    const struct setting_key k = setting_find(key);
    const struct place p = {c, origin, {NULL, 0}, e};
    if (k.name == NULL) {
        return config_unknown_key(&p, key);
    }
    json_t *v = NULL;
    bool truth = false;
    char *end;
    const char *colon;
    switch (k.type) {
        case SETTING_BOOL:
        case SETTING_SWITCH:
            if (flags_parse_bool(text, &truth) != 0) {
                return err_set(e, E_INVAL, "%s: invalid boolean value \"%s\"", origin, text);
            }
            v = json_boolean(truth);
            break;
        case SETTING_INT:
            errno = 0;
            v = json_integer(strtoll(text, &end, 10));
            if (*text == '\0' || *end != '\0' || errno != 0) {
                json_decref(v);
                return err_set(e, E_INVAL, "%s: invalid number \"%s\"", origin, text);
            }
            break;
        case SETTING_MAP: /* key:value, as in -node-meta; no colon means an empty value */
            colon = strchr(text, ':');
            colon = colon == NULL ? text + strlen(text) : colon;
            v = json_object();
            (void)json_object_setn_new(v, text, (size_t)(colon - text), /* NULL is caught below */
                                       json_string(*colon == ':' ? colon + 1 : ""));
            break;
        default:
            v = json_string(text);
            break;
    }
    if (v == NULL || (k.type == SETTING_MAP && json_object_size(v) == 0)) {
        json_decref(v);
        return err_set(e, E_INVAL, "%s: \"%s\" is not valid UTF-8", origin,
                       strchr(text, '=') != NULL ? "[hidden]" : text); /* as in a join entry */
    }
    c->source_count++;
    int rc = place_value(&p, k.name, v, 0);
    json_decref(v);
    return rc;
}
