/* libhttp_parser does the reading. It is paused at the end of the message, so that bytes behind it
 * are seen: nobody asked for them, and the connection is not used again. */
#include "client/answer.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

static int on_field(http_parser *p, const char *at, size_t n)
{
    struct answer *a = p->data;
    a->field_len = a->in_value ? 0 : a->field_len; /* names come in pieces, too */
    a->in_value = false;
    for (size_t i = 0; i < n; i++, a->field_len++) {
        if (a->field_len < sizeof a->field) {
            a->field[a->field_len] = at[i];
        }
    }
    return 0;
}

static bool is_field(const struct answer *a, const char *name)
{
    return a->field_len == strlen(name) && strncasecmp(a->field, name, a->field_len) == 0;
}

/* Stores a piece of a header's value in @to, as far as it fits. */
static void keep_value(char *to, size_t size, bool first, const char *at, size_t n)
{
    const size_t len = first ? 0 : strlen(to);
    (void)snprintf(to + len, size - len, "%.*s", (int)n, at);
}

static int on_value(http_parser *p, const char *at, size_t n)
{
    struct answer *a = p->data;
    bool first = !a->in_value; /* values come in pieces as well */
    a->in_value = true;
    if (is_field(a, "X-Acl-Missing-Rule")) {
        keep_value(a->missing, sizeof a->missing, first, at, n);
    } else if (is_field(a, "X-Definition-Warnings")) {
        keep_value(a->warnings, sizeof a->warnings, first, at, n);
    } else if (is_field(a, "X-Route-Errors")) {
        keep_value(a->route_errors, sizeof a->route_errors, first, at, n);
    }
    if (!is_field(a, "X-Consul-Index")) {
        return 0;
    }
    a->index = first ? 0 : a->index;
    a->no_number = a->no_number && !first;
    for (size_t i = 0; i < n; i++) {
        a->no_number = a->no_number || at[i] < '0' || at[i] > '9';
        a->index = a->no_number ? 0 : a->index * 10 + (uint64_t)(at[i] - '0');
    }
    return 0;
}

static int on_body(http_parser *p, const char *at, size_t n)
{
    struct answer *a = p->data;
    buf_add(&a->body, at, n);
    return buf_ok(&a->body) ? 0 : 1;
}

static int on_complete(http_parser *p)
{
    struct answer *a = p->data;
    if (p->status_code < 200 && p->status_code != 101) {
        return 0; /* the answer follows: RFC 9110 15.2 */
    }
    a->complete = true;
    a->status = (int)p->status_code;
    if (a->missing[0] != '\0' && (a->status == 200 || a->status == 404)) {
        a->status = 403;
        buf_reset(&a->body);
        buf_printf(&a->body, "Permission denied: the token lacks %s", a->missing);
    }
    a->keep = http_should_keep_alive(p) != 0;
    http_parser_pause(p, 1);
    return 0;
}

void answer_init(struct answer *a)
{
    *a = (struct answer){.body = {.max = ANSWER_MAX}};
    http_parser_init(&a->parser, HTTP_RESPONSE);
    a->parser.data = a;
}

void answer_fini(struct answer *a)
{
    buf_fini(&a->body);
}

enum answer_state answer_read(struct answer *a, const char *p, size_t n)
{
    static const http_parser_settings settings = {
        .on_header_field = on_field,
        .on_header_value = on_value,
        .on_body = on_body,
        .on_message_complete = on_complete,
    };
    assert(!a->complete);
    a->parser.data = a; /* the answer may have moved */
    size_t used = http_parser_execute(&a->parser, &settings, p, n);
    if (a->complete) {
        a->keep = a->keep && used == n && n > 0;
        return ANSWER_DONE;
    }
    if (!buf_ok(&a->body)) {
        return ANSWER_TOO_BIG;
    }
    return n == 0 || HTTP_PARSER_ERRNO(&a->parser) != HPE_OK ? ANSWER_BROKEN : ANSWER_MORE;
}

bool answer_keeps_connection(const struct answer *a)
{
    return a->keep;
}
