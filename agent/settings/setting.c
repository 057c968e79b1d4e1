#include "agent/settings/setting.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "base/duration.h"
#include "base/text/suggest.h"

struct setting_key setting_find(const char *name)
{
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        for (unsigned alias = 0; alias <= SETTING_ALIASES_MAX; alias++) {
            const char *known = alias == 0 ? s->name : s->deprecated[alias - 1];
            if (known != NULL && strcasecmp(known, name) == 0) {
                return (struct setting_key){known, s->type, SETTING_USED, s, alias};
            }
        }
    }
    for (size_t i = 0; i < setting_sections_count; i++) {
        if (strcasecmp(setting_sections[i], name) == 0) {
            return (struct setting_key){.name = setting_sections[i], .type = SETTING_SECTION};
        }
    }
    for (size_t i = 0; i < consul_only_keys_count; i++) {
        if (strcasecmp(consul_only_keys[i].name, name) == 0) {
            return consul_only_keys[i];
        }
    }
    return (struct setting_key){.name = NULL};
}

const char *setting_suggest(const char *name)
{
    struct suggest suggestion = suggest_for(name);
    for (size_t i = 0; i < setting_sections_count; i++) {
        suggest_try(&suggestion, setting_sections[i]);
    }
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        suggest_try(&suggestion, s->name);
        for (size_t i = 0; i < SETTING_ALIASES_MAX && s->deprecated[i] != NULL; i++) {
            suggest_try(&suggestion, s->deprecated[i]);
        }
    }
    for (size_t i = 0; i < consul_only_keys_count; i++) {
        suggest_try(&suggestion, consul_only_keys[i].name);
    }
    return suggestion.best;
}

void *setting_member(const struct setting *setting, struct config *c)
{
    return (char *)c + setting->offset;
}

const void *setting_value(const struct setting *setting, const struct config *c)
{
    return (const char *)c + setting->offset;
}

bool setting_is_scalar(const struct setting *setting)
{
    switch (setting->type) {
        case SETTING_STRING:
        case SETTING_SECRET:
        case SETTING_BOOL:
        case SETTING_SWITCH:
        case SETTING_INT:
        case SETTING_NUMBER:
        case SETTING_DURATION:
        case SETTING_SECONDS:
            return true;
        default:
            return false;
    }
}

static const char *setting_text(const void *value)
{
    const char *text = *(const char *const *)value;
    return text == NULL ? "" : text;
}

static void setting_encode_list(struct buf *out, const struct config_list *list)
{
    for (size_t i = 0; i < list->n; i++) {
        buf_put_bytes(out, slice_str(list->items[i]));
    }
}

static void setting_encode_map(struct buf *out, const struct config_map *map)
{
    for (size_t i = 0; i < map->n; i++) {
        buf_put_bytes(out, slice_str(map->items[i].key));
        buf_put_bytes(out, slice_str(map->items[i].value));
    }
}

static void setting_encode_ttls(struct buf *out, const struct config_ttls *ttls)
{
    for (size_t i = 0; i < ttls->n; i++) {
        buf_put_bytes(out, slice_str(ttls->items[i].name));
        buf_put_u64(out, (uint64_t)ttls->items[i].ns);
    }
}

void setting_format(struct buf *out, const struct setting *setting, const void *value)
{
    static const char *const switch_texts[] = {
        [CONFIG_UNSET] = "", [CONFIG_OFF] = "false", [CONFIG_ON] = "true"};
    switch (setting->type) {
        case SETTING_STRING:
        case SETTING_SINK:
            buf_add_str(out, setting_text(value));
            break;
        case SETTING_BOOL:
            buf_add_str(out, *(const bool *)value ? "true" : "false");
            break;
        case SETTING_SWITCH:
            buf_add_str(out, switch_texts[*(const enum config_switch *)value]);
            break;
        case SETTING_INT:
            buf_printf(out, "%" PRId64, *(const int64_t *)value);
            break;
        case SETTING_NUMBER:
            buf_printf(out, "%g", *(const double *)value);
            break;
        case SETTING_DURATION:
            duration_format(out, *(const int64_t *)value);
            break;
        case SETTING_SECONDS:
            duration_format(out, *(const int64_t *)value * 1000000000);
            break;
        case SETTING_STRINGS:
            setting_encode_list(out, value);
            break;
        case SETTING_MAP:
            setting_encode_map(out, value);
            break;
        case SETTING_TTLS:
            setting_encode_ttls(out, value);
            break;
        case SETTING_SECRET:
        case SETTING_SERVICES:
        case SETTING_CHECKS:
        case SETTING_WATCHES:
        case SETTING_SECTION:
        case SETTING_ADDRESS:
        case SETTING_ANY:
            break;
    }
}

bool setting_equal(const struct setting *setting, const void *a, const void *b)
{
    if (setting->type == SETTING_SECRET) {
        return strcmp(setting_text(a), setting_text(b)) == 0;
    }
    struct buf first = BUF_INIT;
    struct buf second = BUF_INIT;
    setting_format(&first, setting, a);
    setting_format(&second, setting, b);
    const bool is_equal = slice_eq(buf_slice(&first), buf_slice(&second));
    buf_fini(&first);
    buf_fini(&second);
    return is_equal;
}
