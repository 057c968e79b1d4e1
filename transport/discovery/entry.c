/* A provider entry is a list of key=value pairs. Spaces may surround the "=". A key or value in
 * double quotes may contain spaces and "=", and a backslash there escapes the next character.
 * Unknown keys are ignored. A command is split at white space, and has no quoting. */
#include "transport/discovery/entry.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define ENTRY_SPACE " \t\r\n\v\f"
#define ENTRY_COMMAND "exec="
#define ENTRY_NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

enum entry_key { KEY_PROVIDER, KEY_SERVICE, KEY_PROTO, KEY_DOMAIN, KEY_COUNT };
static const char *const entry_keys[KEY_COUNT] = {"provider", "service", "proto", "domain"};

struct entry_values {
    char of[KEY_COUNT][DISCOVERY_NAME_SIZE];
    bool given[KEY_COUNT];
};

enum discovery_kind discovery_kind_of(const char *text)
{
    if (strncmp(text, ENTRY_COMMAND, strlen(ENTRY_COMMAND)) == 0) {
        return DISCOVERY_COMMAND;
    }
    return strstr(text, "provider=") != NULL ? DISCOVERY_PROVIDER : DISCOVERY_NONE;
}

/* Reads a key or value into @out, which truncates it. Returns the text after it and its trailing
 * spaces, or NULL if it is missing or lacks its closing quote. */
static const char *entry_read_token(const char *text, char out[DISCOVERY_NAME_SIZE])
{
    const char *at = text + strspn(text, ENTRY_SPACE);
    const bool quoted = *at == '"';
    const char *stops = quoted ? "\"" : "=" ENTRY_SPACE;
    size_t length = 0;
    for (at += quoted; *at != '\0' && strchr(stops, *at) == NULL; at++) {
        at += quoted && at[0] == '\\' && at[1] != '\0';
        if (length + 1 < DISCOVERY_NAME_SIZE) {
            out[length++] = *at;
        }
    }
    out[length] = '\0';
    if (quoted ? *at != '"' : length == 0) {
        return NULL;
    }
    at += quoted;
    return at + strspn(at, ENTRY_SPACE);
}

static int entry_read_pairs(struct entry_values *values, const char *text, struct errmsg *e)
{
    for (unsigned number = 1; *text != '\0'; number++) {
        char key[DISCOVERY_NAME_SIZE];
        char value[DISCOVERY_NAME_SIZE];
        text = entry_read_token(text, key);
        text = text != NULL && *text == '=' ? entry_read_token(text + 1, value) : NULL;
        if (text == NULL) {
            return err_set(e, E_INVAL,
                           "item %u is not a key=value pair; put a value that contains spaces or "
                           "\"=\" in double quotes",
                           number);
        }
        for (unsigned i = 0; i < KEY_COUNT; i++) {
            if (strcmp(key, entry_keys[i]) != 0) {
                continue;
            }
            if (values->given[i]) {
                return err_set(e, E_INVAL, "%s is given twice", entry_keys[i]);
            }
            values->given[i] = true;
            memcpy(values->of[i], value, strlen(value) + 1);
        }
    }
    return 0;
}

static bool entry_is_name(const char *text)
{
    return text[0] != '\0' && text[strspn(text, ENTRY_NAME_CHARACTERS)] == '\0';
}

static int entry_parse_provider(struct discovery_entry *out, const char *text, struct errmsg *e)
{
    struct entry_values values = {0};
    const int rc = entry_read_pairs(&values, text, e);
    const char *provider = values.of[KEY_PROVIDER];
    if (!entry_is_name(provider)) {
        return rc != 0 ? rc : err_set(e, E_INVAL, "the provider has no valid name");
    }
    memcpy(out->provider, provider, sizeof out->provider);
    if (strcasecmp(provider, "srv") != 0) { /* correcting its syntax would not help */
        return err_set(e, E_UNSUPPORTED, "provider=%.32s is not supported", provider);
    }
    if (rc != 0) {
        return rc;
    }
    if (values.of[KEY_SERVICE][0] == '\0' || values.of[KEY_DOMAIN][0] == '\0') {
        return err_set(e, E_INVAL,
                       "provider=srv needs a service and a domain, as in \"provider=srv "
                       "service=rollcall domain=example.com\"");
    }
    const char *proto = values.of[KEY_PROTO][0] != '\0' ? values.of[KEY_PROTO] : "tcp";
    const int length = snprintf(out->srv_name, sizeof out->srv_name, "_%s._%s.%s",
                                values.of[KEY_SERVICE], proto, values.of[KEY_DOMAIN]);
    if (length >= DISCOVERY_NAME_SIZE - 1 || !entry_is_name(out->srv_name)) {
        return err_set(e, E_INVAL, "service, proto and domain do not form a valid DNS name");
    }
    (void)snprintf(out->label, sizeof out->label, "srv:%.120s", out->srv_name); /* it fits */
    return 0;
}

static int entry_parse_command(struct discovery_entry *out, const char *text, struct errmsg *e)
{
    if (strlen(text) >= sizeof out->words) {
        return err_set(e, E_INVAL, "the command is longer than %d bytes; put it into a script",
                       DISCOVERY_ENTRY_SIZE - 1);
    }
    char *word = out->words;
    for (text += strspn(text, ENTRY_SPACE); *text != '\0'; text += strspn(text, ENTRY_SPACE)) {
        const size_t length = strcspn(text, ENTRY_SPACE);
        memcpy(word, text, length);
        word += length + 1;
        text += length;
        out->n_words++;
    }
    /* A variable assignment, as in a shell, would put its value into the label. */
    if (out->n_words == 0 || strpbrk(out->words, "=\"'") != NULL) {
        return err_set(e, E_INVAL,
                       "exec= must be followed by a program, which is run without a shell. Quotes "
                       "are not interpreted; put such a command into a script");
    }
    (void)snprintf(out->label, sizeof out->label, "exec:%.120s", out->words); /* it fits */
    return 0;
}

int discovery_entry_parse(struct discovery_entry *out, const char *text, struct errmsg *e)
{
    *out = (struct discovery_entry){.kind = discovery_kind_of(text)};
    return out->kind == DISCOVERY_COMMAND
               ? entry_parse_command(out, text + strlen(ENTRY_COMMAND), e)
               : entry_parse_provider(out, text, e);
}
