#include "cli/input.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/encoding.h"
#include "base/net/http_client.h"
#include "base/text/syntax_error.h"
#include "base/text/text_file.h"

/* Reads the file @path, or standard input if it is NULL. */
static int input_read(const char *path, struct buf *out, struct errmsg *e)
{
    const int rc = path != NULL ? file_read(path, HTTP_ANSWER_MAX, 0, out, e)
                                : file_read_fd(STDIN_FILENO, HTTP_ANSWER_MAX, out, e);
    if (rc != 0 && path != NULL) {
        err_prefix(e, "Failed to read file: open %s", path);
    } else if (rc != 0) {
        err_prefix(e, "Failed to read stdin");
    }
    return rc;
}

static int input_read_text(const char *path, unsigned options, struct buf *out, struct errmsg *e)
{
    int rc = input_read(path, out, e);
    if (rc == 0) {
        rc = text_file_decode(out, options, e);
        if (rc != 0) {
            err_prefix(e, "Failed to read %s", path != NULL ? path : "stdin");
        }
    }
    return rc;
}

int input_file(const char *path, struct buf *out, struct errmsg *e)
{
    return input_read(strcmp(path, "-") != 0 ? path : NULL, out, e);
}

int input_text_file(const char *path, unsigned options, struct buf *out, struct errmsg *e)
{
    return input_read_text(strcmp(path, "-") != 0 ? path : NULL, options, out, e);
}

int input_argument(const char *arg, struct buf *out, struct errmsg *e)
{
    if (strcmp(arg, "-") != 0 && arg[0] != '@') {
        buf_add_str(out, arg);
        return buf_ok(out) ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return input_read(arg[0] == '@' ? arg + 1 : NULL, out, e);
}

int input_text_argument(const char *arg, struct buf *out, struct errmsg *e)
{
    if (strcmp(arg, "-") != 0 && arg[0] != '@') {
        buf_add_str(out, arg);
        return text_file_decode(out, 0, e); /* it can be "$(cat FILE)" */
    }
    return input_read_text(arg[0] == '@' ? arg + 1 : NULL, 0, out, e);
}

int input_base64(struct buf *b)
{
    const bool ends_in_space = b->len > 0 && b->p[b->len - 1] == ' ';
    size_t size;
    if (!base64_decode(slice_of(b->p, b->len - ends_in_space), b->p, &size)) {
        return E_INVAL;
    }
    b->len = size;
    return 0;
}

/* How many bytes the whole number at @s takes if it is above INT64_MAX, else 0. */
static size_t input_big_number(struct slice s)
{
    static const char max[] = "9223372036854775807";
    const size_t n = slice_digits(s).len;
    bool whole = n == s.len || strchr(".eE", s.p[n]) == NULL;
    bool big = n > sizeof max - 1 || (n == sizeof max - 1 && memcmp(s.p, max, n) > 0);
    return whole && big ? n : 0;
}

/* @text with quotes around such numbers. */
static void input_quote_numbers(struct buf *out, struct slice text)
{
    bool quoted = false;
    char before = ' ';
    for (size_t i = 0; i < text.len; i++) {
        char c = text.p[i];
        bool begins = !quoted && isdigit((unsigned char)c) != 0 &&
                      (before == '\0' || strchr(":,[ \t\r\n", before) != NULL);
        size_t n = begins ? input_big_number(slice_of(text.p + i, text.len - i)) : 0;
        if (n > 0) {
            buf_add_char(out, '"');
            buf_add(out, text.p + i, n);
            buf_add_char(out, '"');
            i += n - 1;
        } else {
            buf_add_char(out, c);
        }
        if (quoted && c == '\\' && i + 1 < text.len) {
            buf_add_char(out, text.p[++i]);
        }
        quoted = c == '"' ? !quoted : quoted;
        before = c;
    }
}

json_t *input_json(struct slice text, struct errmsg *e)
{
    enum { FLAGS = JSON_DECODE_ANY | JSON_ALLOW_NUL };
    json_error_t why = {.line = 0};
    json_t *root = json_loadb(text.len == 0 ? "" : text.p, text.len, FLAGS, &why);
    if (root == NULL && json_error_code(&why) == json_error_numeric_overflow) {
        struct buf quoted = BUF_INIT;
        input_quote_numbers(&quoted, text);
        root = buf_ok(&quoted) ? json_loadb(quoted.p, quoted.len, FLAGS, &why) : NULL;
        if (root == NULL) {
            (void)syntax_json_error(buf_ok(&quoted) ? buf_slice(&quoted) : text, &why, e);
        }
        buf_fini(&quoted);
    } else if (root == NULL) {
        (void)syntax_json_error(text, &why, e);
    }
    return root;
}

bool input_u64(const json_t *v, uint64_t *out)
{
    if (json_is_integer(v)) {
        *out = (uint64_t)json_integer_value(v);
        return json_integer_value(v) >= 0;
    }
    return slice_to_u64(slice_str(json_string_value(v)), UINT64_MAX, out);
}
