/* Single values: each is checked against the type of its key, then copied into the configuration.
 *
 * Programs that turn HCL into JSON write each block as a list of one, and 80 as 80.0: both count as
 * what they stand for. Text in place of a number or a truth value does not, as in Consul: the
 * message says what to write instead. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "agent/config/address.h"
#include "agent/config/config_load.h"
#include "base/duration.h"
#include "base/text/hcl.h"

const char *config_type_name(const json_t *v)
{
    switch (json_typeof(v)) {
        case JSON_OBJECT:
            return "an object";
        case JSON_ARRAY:
            return "a list";
        case JSON_STRING:
            return "a string";
        case JSON_INTEGER:
        case JSON_REAL:
            return "a number";
        case JSON_TRUE:
        case JSON_FALSE:
            return "a boolean";
        case JSON_NULL:
            return "null";
    }
    return "unknown";
}

int place_refuse(const struct place *p, const char *path, const char *fmt, ...)
{
    char what[512];
    va_list ap;
    va_start(ap, fmt);
    (void)vsnprintf(what, sizeof what, fmt, ap); /* cut when it does not fit */
    va_end(ap);
    unsigned line = p->text.len == 0 ? 0 : hcl_line_of(p->text, path);
    return line == 0 ? err_set(p->e, E_INVAL, "%s: %s", p->origin, what)
                     : err_set(p->e, E_INVAL, "%s: line %u: %s", p->origin, line, what);
}

json_t *config_single(json_t *v)
{
    return json_is_array(v) && json_array_size(v) == 1 ? json_array_get(v, 0) : v;
}

bool config_whole(const json_t *v, int64_t *out)
{
    const double most = 9007199254740992.0; /* up to here each whole number is one */
    if (json_is_integer(v)) {
        *out = json_integer_value(v);
        return true;
    }
    double x = json_is_real(v) ? json_real_value(v) : 0.5;
    if (x < -most || x > most || x != (double)(int64_t)x) {
        return false;
    }
    *out = (int64_t)x;
    return true;
}

/* What to write in place of @v; "" where that is not to be guessed. */
static const char *remedy(const char *wanted, const json_t *v)
{
    const char *text = json_is_string(v) ? json_string_value(v) : "";
    if (strstr(wanted, "number") != NULL) {
        return text[0] != '\0' && text[strspn(text, "+-0123456789.")] == '\0'
                   ? "; write it without quotes"
                   : "";
    }
    if (strcmp(wanted, "a boolean") == 0) {
        return "; write true or false, without quotes";
    }
    return strcmp(wanted, "a string") == 0 && (json_is_number(v) || json_is_boolean(v))
               ? "; write it in double quotes"
               : "";
}

int place_wrong_type(const struct place *p, const char *path, const char *wanted, const json_t *v)
{
    return place_refuse(p, path, "%s: expected %s, got %s%s", path, wanted, config_type_name(v),
                        remedy(wanted, v));
}

int place_unknown_key(const struct place *p, const char *path, const char *best)
{
    return best == NULL
               ? place_refuse(p, path, "invalid config key %s", path)
               : place_refuse(p, path, "invalid config key %s (did you mean %s?)", path, best);
}

int place_count(const struct place *p, const char *path, int rc)
{
    return rc == 0 ? 0
                   : err_set(p->e, rc, "%s: %s: more than %d items", p->origin, path,
                             (int)CONFIG_ITEMS_MAX);
}

static int read_duration(const struct place *p, const char *path, const json_t *v, int64_t *ns)
{
    if (!json_is_string(v)) {
        return place_wrong_type(p, path, "a duration such as \"10s\"", v);
    }
    if (duration_parse(slice_str(json_string_value(v)), ns) != 0) {
        return place_refuse(p, path, "%s: invalid duration \"%.64s\" (write for example \"10s\")",
                            path, json_string_value(v));
    }
    return 0;
}

/* A number of seconds, or a duration that is cut to seconds. */
static int read_seconds(const struct place *p, const char *path, const json_t *v, int64_t *out)
{
    if (config_whole(v, out)) {
        return 0;
    }
    int64_t ns = 0;
    int rc = read_duration(p, path, v, &ns);
    *out = rc == 0 ? ns / 1000000000 : *out;
    return rc;
}

static int read_strings(const struct place *p,
                        const char *path,
                        const json_t *v,
                        struct config_list *to)
{
    if (json_is_string(v)) {
        const char *text = json_string_value(v);
        return text[0] == '[' && strpbrk(text, "\"',") != NULL /* "[::1]:8300" is an address */
                   ? place_refuse(p, path,
                                  "%s: the list is inside a string: write [\"a\", \"b\"] without "
                                  "the outer quotes",
                                  path)
                   : place_count(p, path, config_list_add(p->c, to, text));
    }
    if (!json_is_array(v)) {
        return place_wrong_type(p, path, "a list of strings", v);
    }
    for (size_t i = 0; i < json_array_size(v); i++) {
        const json_t *item = json_array_get(v, i);
        if (json_is_null(item)) {
            continue;
        }
        if (!json_is_string(item)) {
            return place_wrong_type(p, path, "a list of strings", item);
        }
        int rc = place_count(p, path, config_list_add(p->c, to, json_string_value(item)));
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

bool config_is_repeated(const json_t *v)
{
    return json_is_array(v) && json_array_size(v) > 0 && json_is_object(json_array_get(v, 0));
}

static void read_warn_of_entry(const struct place *p, const char *path, const char *key)
{
    config_warn(p->c, "%s overrides the entry \"%.128s\" of %s; remove one of them", p->origin, key,
                path);
}

static int read_map(const struct place *p, const char *path, json_t *v, struct config_map *to)
{
    int all = 0;
    for (size_t i = 0; config_is_repeated(v) && all == 0 && i < json_array_size(v); i++) {
        all = read_map(p, path, json_array_get(v, i), to);
    }
    if (config_is_repeated(v)) {
        return all;
    }
    const char *key;
    json_t *item;
    if (!json_is_object(v)) {
        return place_wrong_type(p, path, "an object of strings", v);
    }
    json_object_foreach(v, key, item)
    {
        if (json_is_null(item)) {
            continue;
        }
        if (!json_is_string(item)) {
            return place_wrong_type(p, path, "an object of strings", item);
        }
        for (size_t i = 0; p->c->reading_flags && i < to->n; i++) {
            if (strcmp(to->items[i].key, key) == 0 &&
                strcmp(to->items[i].value, json_string_value(item)) != 0) {
                read_warn_of_entry(p, path, key);
            }
        }
        int rc = place_count(p, path, config_map_set(p->c, to, key, json_string_value(item)));
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

static int read_ttls(const struct place *p, const char *path, json_t *v, struct config_ttls *to)
{
    int all = 0;
    for (size_t i = 0; config_is_repeated(v) && all == 0 && i < json_array_size(v); i++) {
        all = read_ttls(p, path, json_array_get(v, i), to);
    }
    if (config_is_repeated(v)) {
        return all;
    }
    const char *key;
    json_t *item;
    if (!json_is_object(v)) {
        return place_wrong_type(p, path, "an object of durations", v);
    }
    json_object_foreach(v, key, item)
    {
        if (json_is_null(item)) {
            continue;
        }
        int64_t ns = 0;
        int rc = read_duration(p, path, item, &ns);
        for (size_t i = 0; p->c->reading_flags && i < to->n; i++) {
            if (strcmp(to->items[i].name, key) == 0 && to->items[i].ns != ns) {
                read_warn_of_entry(p, path, key);
            }
        }
        rc = rc == 0 ? place_count(p, path, config_ttl_set(p->c, to, key, ns)) : rc;
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

bool config_is_set(const json_t *v)
{
    switch (json_typeof(v)) {
        case JSON_OBJECT:
            return json_object_size(v) > 0 && !json_is_false(json_object_get(v, "enabled"));
        case JSON_ARRAY:
            return json_array_size(v) > 0;
        case JSON_STRING:
            return json_string_length(v) > 0;
        case JSON_INTEGER:
            return json_integer_value(v) != 0;
        case JSON_REAL:
        case JSON_TRUE:
            return true;
        case JSON_FALSE:
        case JSON_NULL:
            return false;
    }
    return false;
}

/* A secret was read: may others read it, too? */
static void tell_shown(const struct place *p, const char *path)
{
    if (p->c->readable_file != NULL && p->c->secret_warning == NULL) {
        size_t size = strlen(path) + 2 * strlen(p->c->readable_file) + 100;
        char *text = config_alloc(p->c, size);
        (void)snprintf(text, size, "all users of this machine can read %s in %s: run chmod o-r %s",
                       path, p->c->readable_file, p->c->readable_file); /* it fits */
        p->c->secret_warning = text;
    }
}

int config_read_value(const struct place *p, const struct setting_key *k, json_t *v, void *at)
{
    struct {
        const char *text;
        bool truth;
        enum config_switch choice;
        int64_t number;
        double real;
        struct config_list list;
        struct config_map map;
        struct config_ttls ttls;
        struct addresses addresses;
    } unused = {0};
    struct errmsg why = {""};
    if (k->type != SETTING_STRINGS && !config_is_repeated(v)) {
        v = config_single(v);
    }
    switch (k->type) {
        case SETTING_STRING:
            if (!json_is_string(v)) {
                return place_wrong_type(p, k->name, "a string", v);
            }
            *(const char **)(at != NULL ? at : &unused.text) =
                config_strdup(p->c, json_string_value(v));
            return 0;
        case SETTING_SECRET:
            if (!json_is_string(v)) {
                return place_wrong_type(p, k->name, "a string", v);
            }
            *(const char **)(at != NULL ? at : &unused.text) =
                config_secret(p->c, json_string_value(v));
            tell_shown(p, k->name);
            return 0;
        case SETTING_ADDRESS:
            if (!json_is_string(v)) {
                return place_wrong_type(p, k->name, "a string", v);
            }
            return addresses_expand(&unused.addresses, k->name, json_string_value(v), &why) == 0
                       ? 0
                       : place_refuse(p, k->name, "%s", why.text);
        case SETTING_BOOL:
            if (!json_is_boolean(v)) {
                return place_wrong_type(p, k->name, "a boolean", v);
            }
            *(bool *)(at != NULL ? at : &unused.truth) = json_is_true(v);
            return 0;
        case SETTING_SWITCH:
            if (!json_is_boolean(v)) {
                return place_wrong_type(p, k->name, "a boolean", v);
            }
            *(enum config_switch *)(at != NULL ? at : &unused.choice) =
                json_is_true(v) ? CONFIG_ON : CONFIG_OFF;
            return 0;
        case SETTING_INT:
            return config_whole(v, at != NULL ? at : &unused.number)
                       ? 0
                       : place_wrong_type(p, k->name, "a whole number", v);
        case SETTING_NUMBER:
            if (!json_is_number(v)) {
                return place_wrong_type(p, k->name, "a number", v);
            }
            *(double *)(at != NULL ? at : &unused.real) = json_number_value(v);
            return 0;
        case SETTING_DURATION:
            return read_duration(p, k->name, v, at != NULL ? at : &unused.number);
        case SETTING_SECONDS:
            return read_seconds(p, k->name, v, at != NULL ? at : &unused.number);
        case SETTING_STRINGS:
            return read_strings(p, k->name, v, at != NULL ? at : &unused.list);
        case SETTING_MAP:
            return read_map(p, k->name, v, at != NULL ? at : &unused.map);
        case SETTING_TTLS:
            return read_ttls(p, k->name, v, at != NULL ? at : &unused.ttls);
        case SETTING_SERVICES: /* see place_value() */
        case SETTING_CHECKS:
        case SETTING_WATCHES:
        case SETTING_SINK:
        case SETTING_SECTION:
        case SETTING_ANY:
            return 0;
    }
    return 0;
}
