/* `print-config agent FLAGS` prints the resulting settings as JSON, including secrets, instead of
 * running an agent. It is the normal program with process_run() replaced by the linker. */
#include <stdio.h>

#include "agent/config/config_addresses.h"
#include "agent/config/config_sources.h"
#include "agent/settings/setting.h"

int print_config(const struct config_sources *from, struct errmsg *e) __asm__("__wrap_process_run");

static json_t *print_list(const struct config_list *list)
{
    json_t *out = json_array();
    for (size_t i = 0; i < list->n; i++) {
        json_array_append_new(out, json_string(list->items[i]));
    }
    return out;
}

static json_t *print_map(const struct config_map *map)
{
    json_t *out = json_object();
    for (size_t i = 0; i < map->n; i++) {
        json_object_set_new(out, map->items[i].key, json_string(map->items[i].value));
    }
    return out;
}

static json_t *print_ttls(const struct config_ttls *ttls)
{
    json_t *out = json_object();
    for (size_t i = 0; i < ttls->n; i++) {
        json_object_set_new(out, ttls->items[i].name, json_integer(ttls->items[i].ns));
    }
    return out;
}

/* Returns NULL for a value that is unset, or is printed elsewhere. */
static json_t *print_value(enum setting_type type, const void *at)
{
    switch (type) {
        case SETTING_STRING:
        case SETTING_SECRET:
            return json_string(*(const char *const *)at);
        case SETTING_BOOL:
            return json_boolean(*(const bool *)at);
        case SETTING_SWITCH: {
            const enum config_switch choice = *(const enum config_switch *)at;
            return choice == CONFIG_UNSET ? NULL : json_boolean(choice == CONFIG_ON);
        }
        case SETTING_INT:
        case SETTING_DURATION:
        case SETTING_SECONDS:
            return json_integer(*(const int64_t *)at);
        case SETTING_NUMBER:
            return json_real(*(const double *)at);
        case SETTING_STRINGS:
            return print_list(at);
        case SETTING_MAP:
            return print_map(at);
        case SETTING_TTLS:
            return print_ttls(at);
        default:
            return NULL;
    }
}

static json_t *print_definitions(const struct definitions *all, bool services)
{
    json_t *out = json_array();
    for (size_t i = 0; i < all->n; i++) {
        if ((all->items[i].service_body != NULL) == services) {
            json_array_append_new(out, json_loads(all->items[i].text, 0, NULL));
        }
    }
    return out;
}

static json_t *print_tls(const struct tls_settings *s)
{
    return json_pack("{ss? ss? ss? sb sb sb ss}", "CAFile", s->ca_file, "CAPath", s->ca_path,
                     "CertFile", s->cert_file, "VerifyIncoming", s->verify_incoming,
                     "VerifyOutgoing", s->verify_outgoing, "VerifyServerHostname",
                     s->peer_name != NULL, "TLSMinVersion", s->tls13 ? "TLSv1_3" : "TLSv1_2");
}

static void print_settings(const struct config *c, const struct config_addresses *addresses)
{
    json_t *out =
        json_pack("{so so so so so so ss ss sb sb}", "warnings", print_list(&c->warnings),
                  "services", print_definitions(&c->definitions, true), "checks",
                  print_definitions(&c->definitions, false), "watches",
                  json_integer((json_int_t)c->watches.n), "rpc", print_tls(&c->rpc), "https",
                  print_tls(&c->https), "bind_addr", addresses->bind, "advertise_addr",
                  addresses->advertised, "leave_on_terminate", c->leave_on_terminate,
                  "skip_leave_on_interrupt", c->skip_leave_on_interrupt);
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        if (json_object_get(out, s->name) == NULL) {
            json_object_set_new(out, s->name, print_value(s->type, setting_value(s, c)));
        }
        for (size_t i = 0; i < SETTING_ALIASES_MAX && s->deprecated[i] != NULL; i++) {
            json_object_set_new(out, s->deprecated[i], print_value(s->type, setting_value(s, c)));
        }
    }
    json_dumpf(out, stdout, JSON_INDENT(1) | JSON_SORT_KEYS);
    json_decref(out);
}

int print_config(const struct config_sources *from, struct errmsg *e)
{
    struct config c;
    struct config_addresses addresses;
    int rc = config_sources_load(&c, from, e);
    rc = rc == 0 ? config_find_addresses(&addresses, &c, e) : rc;
    if (rc == 0) {
        print_settings(&c, &addresses);
    }
    config_fini(&c);
    return rc;
}
