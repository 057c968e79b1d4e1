/* The text between two arguments is copied in one pass, which adds the quotes. */
#include "base/text/json_emit.h"

#include <assert.h>

/* These characters end a key without quotes, a number, or a word such as true. */
static const bool is_delimiter[256] = {['\0'] = true, ['{'] = true, ['}'] = true, ['['] = true,
                                       [']'] = true,  [','] = true, [':'] = true};

/* Copies the template from @from to its next argument or its end, and returns that position. @to
 * has room for twice the length of the template. */
static const char *json_emit_text(struct buf *b, char *to, const char *from)
{
    while (*from != '?' && *from != '\0') {
        if (is_delimiter[(unsigned char)*from]) {
            *to++ = *from++;
        } else if (*from == '\'') {
            *to++ = '"';
            for (from++; *from != '\''; from++) {
                *to++ = *from;
            }
            *to++ = '"';
            from++;
        } else {
            char *const quote = to++;
            while (!is_delimiter[(unsigned char)*from]) {
                *to++ = *from++;
            }
            if (*from == ':') {
                *quote = *to++ = '"';
            } else { /* it is a value, so it needs no quotes */
                to--;
                memmove(quote, quote + 1, (size_t)(to - quote));
            }
        }
    }
    b->len = (size_t)(to - b->p);
    return from;
}

void json_emit_args(struct json *j, struct slice text, const struct json_arg *args)
{
    const char *const end = text.p + text.len;
    if (j->comma && text.p[0] != '}' && text.p[0] != ']') {
        buf_add_char(j->b, ',');
    }
    for (const char *from = text.p; from < end; from++) {
        char *to = buf_room(j->b, 2 * (size_t)(end - from));
        if (to == NULL) {
            return;
        }
        from = json_emit_text(j->b, to, from);
        if (from < end) {
            assert(args->write != NULL);
            j->comma = false;
            args->write(j, args);
            args++;
        }
    }
    j->comma = end[-1] != '{' && end[-1] != '[' && end[-1] != ':';
}

void json_write_str(struct json *j, const struct json_arg *arg)
{
    json_str(j, arg->text);
}

void json_write_buf(struct json *j, const struct json_arg *arg)
{
    json_str(j, buf_slice(arg->buf));
    j->b->failed = j->b->failed || !buf_ok(arg->buf);
}

void json_write_u64(struct json *j, const struct json_arg *arg)
{
    buf_add_u64(j->b, arg->u64);
}

void json_write_i64(struct json *j, const struct json_arg *arg)
{
    buf_add_i64(j->b, arg->i64);
}

void json_write_f64(struct json *j, const struct json_arg *arg)
{
    json_f64(j, arg->f64);
}

void json_write_raw(struct json *j, const struct json_arg *arg)
{
    buf_add_slice(j->b, arg->text);
}

void json_write_duration(struct json *j, const struct json_arg *arg)
{
    json_duration(j, arg->i64);
}

void json_write_date(struct json *j, const struct json_arg *arg)
{
    json_date(j, arg->i64);
}

void json_write_time_ms(struct json *j, const struct json_arg *arg)
{
    if (arg->i64 == 0) {
        json_cstr(j, "");
    } else {
        json_date(j, arg->i64 * 1000000);
    }
}
