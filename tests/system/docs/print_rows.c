/* Prints the rows of agent/settings/ for setting_rows.py, as one JSON object for each line. */
#include <inttypes.h>
#include <stdio.h>

#include "agent/settings/setting.h"

/* The names of the types in docs/reference/configuration.md. */
static const char *const type_names[] = {
    [SETTING_STRING] = "string",     [SETTING_SECRET] = "string",   [SETTING_BOOL] = "bool",
    [SETTING_SWITCH] = "bool",       [SETTING_INT] = "int",         [SETTING_NUMBER] = "number",
    [SETTING_DURATION] = "duration", [SETTING_SECONDS] = "seconds", [SETTING_STRINGS] = "strings",
    [SETTING_MAP] = "map",           [SETTING_TTLS] = "durations",  [SETTING_SERVICES] = "service",
    [SETTING_CHECKS] = "check",      [SETTING_WATCHES] = "watch",   [SETTING_SINK] = "object",
    [SETTING_ADDRESS] = "string",    [SETTING_ANY] = "any",
};

static void print_strings(const char *key, const char *const *items, size_t max)
{
    printf(", \"%s\": [", key);
    for (size_t i = 0; i < max && items[i] != NULL; i++) {
        printf("%s\"%s\"", i > 0 ? ", " : "", items[i]);
    }
    printf("]");
}

static void print_default(const struct setting *s)
{
    printf(", \"default\": ");
    if (s->type == SETTING_STRING && s->initial.text != NULL) {
        printf("\"%s\"", s->initial.text);
    } else if (s->type == SETTING_BOOL) {
        printf("%s", s->initial.truth ? "true" : "false");
    } else if (s->type == SETTING_NUMBER) {
        printf("%g", s->initial.real);
    } else if (s->type == SETTING_INT || s->type == SETTING_DURATION ||
               s->type == SETTING_SECONDS) {
        printf("%" PRId64, s->initial.number);
    } else {
        printf("null");
    }
}

int main(void)
{
    static const char *const changes[] = {
        [ON_RESTART] = "restart", [ON_RELOAD] = "reload", [SAME_ON_ALL_SERVERS] = "shared"};
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        printf("{\"name\": \"%s\", \"effect\": \"used\", \"type\": \"%s\", \"change\": \"%s\"",
               s->name, type_names[s->type], changes[s->change]);
        printf(", \"min\": %" PRId64 ", \"max\": %" PRId64, s->min, s->max);
        print_default(s);
        print_strings("deprecated", s->deprecated, SETTING_ALIASES_MAX);
        print_strings("choices", s->choices, SETTING_CHOICES_MAX);
        puts("}");
    }
    for (size_t i = 0; i < setting_sections_count; i++) {
        printf("{\"name\": \"%s\", \"effect\": \"section\"}\n", setting_sections[i]);
    }
    for (size_t i = 0; i < consul_only_keys_count; i++) {
        printf("{\"name\": \"%s\", \"type\": \"%s\", \"effect\": \"%s\"}\n",
               consul_only_keys[i].name, type_names[consul_only_keys[i].type],
               consul_only_keys[i].effect == SETTING_IGNORED ? "ignored" : "unimplemented");
    }
    return 0;
}
