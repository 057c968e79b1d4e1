/* The resources of a call form a stack, so a mark is a position in it. */
#include "cli/command.h"

#include <stdarg.h>
#include <stdio.h>

const char *cli_usage_args(const struct cli_command *command)
{
    return command->args != NULL ? command->args : "[options]";
}

const char *cli_arg(const struct cli_call *call, int position)
{
    return position < call->n_args ? call->args[position] : NULL;
}

int cli_usage_error(const struct cli_call *call, const char *format, ...)
{
    char text[512]; /* a sentence, and at most one word of the command line */
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    bool has_late_flag = false;
    for (int i = 0; i < call->n_args; i++) {
        has_late_flag = has_late_flag || (call->args[i][0] == '-' && call->args[i][1] != '\0');
    }
    return cli_error("%s; usage: %s %s %s%s", text, call->program, call->command->name,
                     cli_usage_args(call->command),
                     has_late_flag ? " (options must come before arguments)" : "");
}

bool cli_flag_enabled(const struct flag_notes *given)
{
    return given->n == 0 || strcmp(given->items[given->n - 1].value, "true") == 0;
}

int cli_flush(struct cli_call *call)
{
    const int status = cli_print(&call->out);
    buf_reset(&call->out);
    return status;
}

/* ---- memory ---- */

static void call_require_memory(bool available)
{
    if (!available) {
        exit(cli_error("%s", err_text(E_NOMEM)));
    }
}

static void *call_adopt(struct cli_call *call, void *pointer, void (*release)(void *pointer))
{
    const struct cli_resource resource = {pointer, release};
    call_require_memory(pointer != NULL && vector_push(&call->resources, &resource));
    return pointer;
}

static void call_free_buf(void *pointer)
{
    struct buf *buffer = pointer;
    if (buffer->len > 0) {
        explicit_bzero(buffer->p, buffer->len);
    }
    buf_fini(buffer);
    free(buffer);
}

static void call_free_text(void *text)
{
    explicit_bzero(text, strlen(text));
    free(text);
}

static void call_free_json(void *json)
{
    json_decref(json);
}

void *cli_alloc(struct cli_call *call, size_t size, void (*release)(void *pointer))
{
    return call_adopt(call, calloc(1, size), release);
}

struct buf *cli_buf(struct cli_call *call)
{
    return cli_alloc(call, sizeof(struct buf), call_free_buf);
}

char *cli_string(struct buf *buffer)
{
    buf_add_char(buffer, '\0');
    call_require_memory(buf_ok(buffer));
    buffer->len--;
    return buffer->p;
}

char *cli_sprintf(struct cli_call *call, const char *format, ...)
{
    char *text;
    va_list arguments;
    va_start(arguments, format);
    const int length = vasprintf(&text, format, arguments);
    va_end(arguments);
    return call_adopt(call, length >= 0 ? text : NULL, call_free_text);
}

json_t *cli_own(struct cli_call *call, json_t *json)
{
    return json != NULL ? call_adopt(call, json, call_free_json) : NULL;
}

const char *cli_encode(struct cli_call *call, const json_t *json, size_t flags)
{
    return json != NULL
               ? call_adopt(call, json_dumps(json, flags | JSON_ENCODE_ANY), call_free_text)
               : NULL;
}

size_t cli_mark(const struct cli_call *call)
{
    return call->resources.len;
}

void cli_release(struct cli_call *call, size_t mark)
{
    while (call->resources.len > mark) {
        const struct cli_resource *last = &call->resources.items[--call->resources.len];
        last->release(last->pointer);
    }
}

void cli_call_fini(struct cli_call *call)
{
    cli_release(call, 0);
    vector_fini(&call->resources);
    buf_fini(&call->out);
    http_client_fini(&call->client);
}
