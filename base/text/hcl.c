/* Recursive descent over the bytes, one function for each rule; depth and number of values are
 * bounded, so that no text can exhaust stack or memory beyond a multiple of its size.
 *
 *     members  ::= { keys ( "=" value | object ) [ "," ] }
 *     keys     ::= ( identifier | string ) { string | identifier }
 *     value    ::= string | heredoc | number | bool | object | list
 *
 * The parser remembers where in the tree it stands as a dotted path. hcl_line_of() is the same walk
 * with a path to look for; for it ":" counts as "=", since JSON is written so. */
#include "base/text/hcl_parse.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/buf.h"
#include "base/text/syntax_error.h"
#include "base/text/text_file.h"

enum { NUMBER_MAX = 64, KEYS_MAX = 8 };

/* Skips a comment up to the next LF. Text after a single CR looks like a line of its own in some
 * editors but is part of the comment, so strict parsing rejects it. */
static int skip_line(struct hcl *h)
{
    bool after_cr = false;
    for (; h->p < h->end && *h->p != '\n'; h->p++) {
        if (h->strict && after_cr && !isspace((unsigned char)*h->p)) {
            return hcl_bad(h,
                           "a comment ends with CR alone, so the text after it would be ignored; "
                           "use LF or CRLF line endings");
        }
        after_cr = after_cr || *h->p == '\r';
    }
    return 0;
}

/* White space and comments. */
static int hcl_skip(struct hcl *h)
{
    while (h->p < h->end) {
        if (isspace((unsigned char)*h->p)) {
            h->line += *h->p == '\n';
            h->p++;
        } else if (*h->p == '#' || hcl_at_text(h, "//")) {
            const int rc = skip_line(h);
            if (rc != 0) {
                return rc;
            }
        } else if (hcl_at_text(h, "/*")) {
            unsigned began = h->line;
            h->p += 2;
            while (h->p < h->end && !hcl_at_text(h, "*/")) {
                h->line += *h->p == '\n';
                h->p++;
            }
            if (h->p == h->end) {
                h->line = began;
                return hcl_bad(h, "unterminated comment: expected */");
            }
            h->p += 2;
        } else {
            break;
        }
    }
    return 0;
}

/* ---- values ---- */

static int take_value(struct hcl *h, json_t **out);
static int take_members(struct hcl *h, json_t *object);
static void hcl_leave(struct hcl *h, size_t before);

static json_t *text_value(struct buf *b)
{
    return buf_ok(b) ? json_stringn(b->len == 0 ? "" : b->p, b->len) : NULL;
}

/* jansson refuses text that is not UTF-8; so a NULL without the want of memory is that. */
static int made(struct hcl *h, json_t **out, json_t *v)
{
    *out = v;
    if (v != NULL) {
        return 0;
    }
    return hcl_bad(h, hcl_explains_errors(h) ? "string is not valid UTF-8; save the file as UTF-8"
                                             : "string is not valid UTF-8");
}

/* Returns true if an error must not quote a word of @size bytes, because it can be a secret. */
static bool hcl_hides_word(const struct hcl *h, size_t size)
{
    return h->file && size > SYNTAX_WORD_SHOWN_MAX;
}

static int take_number(struct hcl *h, json_t **out)
{
    char text[NUMBER_MAX];
    size_t n = 0;
    while (h->p + n < h->end && n + 1 < sizeof text &&
           (isalnum((unsigned char)h->p[n]) || strchr("+-.", h->p[n]) != NULL) && h->p[n] != '\0') {
        text[n] = h->p[n];
        n++;
    }
    text[n] = '\0';
    if (h->ordered && n > 0 && isdigit((unsigned char)text[n - 1]) &&
        strspn(text, "0123456789+-.eE") == n) {
        h->p += n;
        return made(h, out, json_integer(0)); /* Consul ignores the range of an unused number */
    }
    char *end;
    errno = 0;
    long long whole = strtoll(text, &end, 0);
    if (*end == '\0' && errno == 0) {
        h->p += n;
        return made(h, out, json_integer(whole));
    }
    errno = 0;
    double real = strtod(text, &end);
    bool plain = strspn(text, "0123456789+-.eE") == n; /* no "inf", no "0x1p3" */
    if (*end != '\0' || errno != 0 || !plain || strpbrk(text, ".eE") == NULL) {
        if (hcl_hides_word(h, n)) {
            return hcl_bad(h, "invalid number (strings must be \"quoted\")");
        }
        return err_set(h->e, E_INVAL, "%s: line %u: invalid number %s", h->origin, h->line, text);
    }
    h->p += n;
    return made(h, out, json_real(real));
}

static bool word_char(char c)
{
    return isalnum((unsigned char)c) || c == '_' || c == '-' || c == '.';
}

/* Is it what other languages take for a truth value? */
static bool is_truth(struct slice word)
{
    static const char *const names[] = {"true", "false", "yes", "no", "on", "off"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (word.len == strlen(names[i]) && strncasecmp(word.p, names[i], word.len) == 0) {
            return true;
        }
    }
    return false;
}

static int hcl_take_word(struct hcl *h, json_t **out)
{
    size_t n = 0;
    while (h->p + n < h->end && word_char(h->p[n])) {
        n++;
    }
    struct slice word = slice_of(h->p, n);
    json_t *v = slice_is(word, "true")              ? json_true()
                : slice_is(word, "false")           ? json_false()
                : slice_is(word, "null") && h->json ? json_null()
                                                    : NULL;
    struct errmsg cause;
    if (v == NULL && hcl_explains_errors(h) &&
        syntax_explain_character(slice_of(h->p, (size_t)(h->end - h->p)), n, &cause)) {
        return hcl_bad(h, cause.text);
    }
    if (v == NULL && hcl_hides_word(h, n)) {
        return hcl_bad(h, "expected a value (strings must be \"quoted\")");
    }
    if (v == NULL) {
        return err_set(
            h->e, E_INVAL, "%s: line %u: expected a value, got %.*s (%s)", h->origin, h->line,
            (int)(n > 64 ? 64 : n), word.p,
            is_truth(word) ? "booleans are written true or false" : "strings must be \"quoted\"");
    }
    h->p += n;
    *out = v;
    return 0;
}

static int hcl_take_text(struct hcl *h, json_t **out)
{
    struct buf b = BUF_INIT;
    int rc = *h->p == '"' ? hcl_take_string(h, &b) : hcl_take_heredoc(h, &b);
    rc = rc == 0 ? made(h, out, text_value(&b)) : rc;
    if (b.p != NULL) {
        explicit_bzero(b.p, b.len); /* it may be a key or token */
    }
    buf_fini(&b);
    return rc;
}

static bool hcl_is_ordered_json(const struct hcl *h)
{
    return h->ordered && h->json;
}

static int hcl_take_list(struct hcl *h, json_t *list)
{
    h->p++;
    for (;;) {
        json_t *v = NULL;
        int rc = hcl_skip(h);
        if (rc != 0) {
            return rc;
        }
        if (hcl_at(h, ']')) {
            h->p++;
            return 0;
        }
        if ((h->ordered || h->file) && hcl_at(h, ',')) {
            h->p++;
            continue;
        }
        rc = take_value(h, &v);
        if (rc == 0 && json_array_append_new(list, v) != 0) {
            rc = E_NOMEM;
        }
        rc = rc == 0 ? hcl_skip(h) : rc;
        if (rc != 0) {
            return rc;
        }
        if (!hcl_at(h, ',') && !hcl_at(h, ']') && !hcl_is_ordered_json(h)) {
            return hcl_unexpected(h, "',' or ']' in a list");
        }
        h->p += hcl_at(h, ',');
    }
}

/* While looking for a path: "services" becomes "services[1]" within the second object there.
 * Returns the length to go back to. */
static size_t hcl_enter_object(struct hcl *h)
{
    size_t before = h->path.len;
    if (h->objects == NULL || before == 0 || !buf_ok(&h->path)) {
        return before;
    }
    json_t *count = json_object_getn(h->objects, h->path.p, before);
    json_int_t n = count == NULL ? 0 : json_integer_value(count);
    /* Without memory, or for a key that is no UTF-8, the number stays: the line is a little off. */
    (void)json_object_setn_new(h->objects, h->path.p, before, json_integer(n + 1));
    buf_printf(&h->path, "[%lld]", (long long)n);
    return before;
}

/* Consul ends a JSON object at the end of the text, and at any token in place of a comma. */
static int hcl_end_open_object(struct hcl *h)
{
    if (h->p == h->end) {
        return 0;
    }
    if (h->strict) {
        return hcl_unexpected(h, "',' or '}'");
    }
    if (strchr("{[]:", *h->p) != NULL) {
        h->p++;
        return 0;
    }
    json_t *skipped = NULL;
    const int rc = take_value(h, &skipped);
    json_decref(skipped);
    return rc;
}

static int take_object(struct hcl *h, json_t *object)
{
    h->p++;
    size_t before = hcl_enter_object(h);
    int rc = take_members(h, object);
    hcl_leave(h, before);
    if (rc == 0 && !hcl_at(h, '}')) {
        return hcl_is_ordered_json(h) ? hcl_end_open_object(h) : hcl_unexpected(h, "a key or '}'");
    }
    h->p += rc == 0;
    return rc;
}

/* Objects and lists. On an error *@out is NULL. */
static int take_nested(struct hcl *h, json_t **out)
{
    bool object = hcl_at(h, '{');
    if (h->depth >= HCL_DEPTH_MAX) {
        return hcl_bad(h, "nested too deeply");
    }
    json_t *v = object ? json_object() : json_array();
    h->depth++;
    int rc = v == NULL ? E_NOMEM : object ? take_object(h, v) : hcl_take_list(h, v);
    h->depth--;
    if (rc != 0) {
        json_decref(v);
        v = NULL;
    }
    *out = v;
    return rc;
}

static int take_value(struct hcl *h, json_t **out)
{
    if (++h->values > HCL_VALUES_MAX) {
        return hcl_bad(h, "too many values in one file");
    }
    if (h->p == h->end) {
        return hcl_unexpected(h, "a value");
    }
    unsigned char c = (unsigned char)*h->p;
    if (c == '{' || c == '[') {
        return take_nested(h, out);
    }
    if (c == '"' || hcl_at_text(h, "<<")) {
        return hcl_take_text(h, out);
    }
    if (isdigit(c) || c == '-' || c == '+' || c == '.') {
        return take_number(h, out);
    }
    if (c == '\'' || hcl_at_text(h, "\xe2\x80\x9c") || hcl_at_text(h, "\xe2\x80\x9d")) {
        return hcl_bad(h, "strings must be in straight \"double quotes\"");
    }
    return isalpha(c) || c == '_' ? hcl_take_word(h, out) : hcl_unexpected(h, "a value");
}

/* ---- members ---- */

/* Returns true at a byte of a letter outside ASCII. Strict parsing accepts only the UTF-8 ranges of
 * the main scripts, so that a no-break space or a curly quote cannot disable a rule. */
static bool hcl_at_wide_letter(const struct hcl *h)
{
    const unsigned char c = (unsigned char)*h->p;
    return h->ordered && c >= 0x80 &&
           (!h->strict || c < 0xc0 || (c >= 0xc3 && c <= 0xca) || (c >= 0xce && c <= 0xd7) ||
            (c >= 0xe4 && c <= 0xed));
}

static int take_key(struct hcl *h, struct buf *out)
{
    int rc = 0;
    if (hcl_at(h, '"')) {
        rc = hcl_take_string(h, out);
    } else {
        while (h->p < h->end && (word_char(*h->p) || hcl_at_wide_letter(h))) {
            buf_add_char(out, *h->p++);
        }
    }
    buf_add_char(out, '\0');
    return rc != 0 ? rc : buf_ok(out) ? 0 : E_NOMEM;
}

static bool at_key(const struct hcl *h)
{
    if (h->p == h->end || hcl_is_ordered_json(h)) {
        return hcl_at(h, '"');
    }
    return *h->p == '"' || isalpha((unsigned char)*h->p) || *h->p == '_' || hcl_at_wide_letter(h);
}

/* Stores @v as "position:key", so that a repeated key replaces nothing. */
static int hcl_put_ordered(struct hcl *h, json_t *object, const char *key, json_t *v)
{
    struct buf unique = BUF_INIT;
    buf_printf(&unique, "%zu:%s", json_object_size(object), key);
    buf_add_char(&unique, '\0');
    const bool has_key = buf_ok(&unique);
    const int rc = json_object_set_new(object, has_key ? unique.p : NULL, v);
    buf_fini(&unique);
    return rc == 0 ? 0 : has_key ? hcl_bad(h, "key is not valid UTF-8") : E_NOMEM;
}

const char *hcl_ordered_key(void *iterator)
{
    return strchr(json_object_iter_key(iterator), ':') + 1;
}

static bool hcl_is_nested(const json_t *v)
{
    return json_is_array(v) || json_is_object(v);
}

/* Appends the list or block @v to the list or block @old, which is stored at @key. Releases @v. */
static int hcl_concatenate(json_t *object, const char *key, json_t *old, json_t *v)
{
    json_t *list = json_is_array(old) ? json_incref(old) : json_pack("[O]", old);
    const int rc = json_is_array(v) ? json_array_extend(list, v) : json_array_append(list, v);
    json_decref(v);
    return json_object_set_new(object, key, list) == 0 && rc == 0 ? 0 : E_NOMEM;
}

/* Put @v, which is taken over, under @key: blocks of one name become a list. */
static int put_member(struct hcl *h, json_t *object, const char *key, json_t *v)
{
    if (h->ordered) {
        return hcl_put_ordered(h, object, key, v);
    }
    json_t *old = json_object_get(object, key);
    const bool is_repeated_block =
        json_is_object(v) && (json_is_object(old) || json_is_object(json_array_get(old, 0)));
    const bool adds_blocks = is_repeated_block || json_is_object(json_array_get(v, 0));
    if (h->replaced_line != NULL && *h->replaced_line == 0 && old != NULL && !adds_blocks &&
        !json_equal(old, v)) {
        *h->replaced_line = h->line;
    }
    if (is_repeated_block || (h->file && hcl_is_nested(old) && hcl_is_nested(v))) {
        return hcl_concatenate(object, key, old, v);
    }
    return json_object_set_new(object, key, v) == 0 ? 0 : hcl_bad(h, "key is not valid UTF-8");
}

/* Is this the path? Where that one names no index, any will do. */
static bool hcl_is_wanted(const struct hcl *h)
{
    const char *p = h->path.p;
    const char *end = p + h->path.len;
    const char *w = h->wanted.p;
    const char *w_end = w + h->wanted.len;
    while (p < end) {
        if (*p == '[' && (w == w_end || *w != '[')) {
            while (p < end && *p++ != ']') {
            }
        } else if (w == w_end || slice_lower(*p++) != slice_lower(*w++)) {
            return false;
        }
    }
    return w == w_end;
}

/* Go down to @key; returns the length of the path to go back to. */
static size_t hcl_enter(struct hcl *h, const char *key)
{
    size_t before = h->path.len;
    if (h->wanted.len > 0) {
        buf_printf(&h->path, "%s%s", before == 0 ? "" : ".", key);
        if (h->found == 0 && buf_ok(&h->path) && hcl_is_wanted(h)) {
            h->found = h->line;
        }
    }
    return before;
}

static void hcl_leave(struct hcl *h, size_t before)
{
    if (buf_ok(&h->path)) {
        h->path.len = before;
    }
}

/* Behind the first key: labels, then "=" and a value, or a block. */
static int take_member_value(struct hcl *h, unsigned labels, json_t **out)
{
    struct buf label = BUF_INIT;
    int rc = hcl_skip(h);
    bool assigned = hcl_at(h, '=') || (h->json && hcl_at(h, ':'));
    if (rc == 0 && assigned && labels == 0) {
        h->p++;
        rc = hcl_skip(h);
        if (h->ordered && !h->strict && h->p == h->end) {
            return rc; /* Consul ignores a last key without a value */
        }
        rc = rc == 0 ? take_value(h, out) : rc;
        h->assigned = true;
    } else if (rc == 0 && hcl_is_ordered_json(h)) {
        rc = hcl_unexpected(h, "':' after a key");
    } else if (rc == 0 && hcl_at(h, '{')) {
        rc = take_value(h, out);
        h->assigned = false;
        h->labels = labels;
    } else if (rc == 0 && at_key(h) && labels < KEYS_MAX) {
        rc = take_key(h, &label);
        size_t before = rc == 0 ? hcl_enter(h, label.p) : h->path.len;
        json_t *inner = NULL;
        rc = rc == 0 ? take_member_value(h, labels + 1, &inner) : rc;
        hcl_leave(h, before);
        if (rc == 0 && h->ordered && labels > 0 && h->labels >= 3) {
            *out = inner; /* Consul uses only the first of three or more labels */
        } else if (rc == 0) {
            *out = json_object();
            rc = put_member(h, *out, label.p, inner);
        } else {
            json_decref(inner);
        }
    } else if (rc == 0) {
        rc = hcl_unexpected(h, labels == 0 ? "'=' or '{' after a key" : "'{' after a label");
    }
    buf_fini(&label);
    return rc;
}

/* Note in @seen, which is NULL when it is all the same, that a value was given to the @key that
 * stands at @line and @from. */
static int see_once(struct hcl *h, json_t *seen, const char *key, unsigned line, const char *from)
{
    unsigned column = 1;
    if (seen == NULL || !h->assigned || h->json) {
        return 0;
    }
    if (json_object_get(seen, key) == NULL) {
        return json_object_set_new(seen, key, json_true()) == 0 ? 0 : E_NOMEM;
    }
    for (; from > h->begin && from[-1] != '\n'; from--) {
        column += ((unsigned char)from[-1] & 0xc0) != 0x80; /* characters, not bytes */
    }
    return err_set(h->e, E_INVAL,
                   "The argument \"%.64s\" at %u:%u was already set. Each argument can only be "
                   "defined once",
                   key, line, column);
}

static int take_member(struct hcl *h, json_t *object, json_t *seen)
{
    struct buf key = BUF_INIT;
    json_t *v = NULL;
    const char *from = h->p;
    unsigned line = h->line;
    int rc = take_key(h, &key);
    if (rc == 0) {
        size_t before = hcl_enter(h, key.p);
        rc = take_member_value(h, 0, &v);
        hcl_leave(h, before);
    }
    rc = rc == 0 ? see_once(h, seen, key.p, line, from) : rc;
    if (rc == 0 && (v != NULL || !h->ordered)) {
        rc = put_member(h, object, key.p, v);
    } else {
        json_decref(v);
    }
    buf_fini(&key);
    return rc;
}

/* Up to what is no key: a brace, the end, or a mistake, which is the caller's. */
static int take_members(struct hcl *h, json_t *object)
{
    json_t *seen = h->strict ? json_object() : NULL;
    int rc = h->strict && seen == NULL ? E_NOMEM : hcl_skip(h);
    while (rc == 0 && at_key(h)) {
        rc = take_member(h, object, seen);
        rc = rc == 0 ? hcl_skip(h) : rc;
        if (rc == 0 && hcl_at(h, ',')) {
            h->p++;
            rc = hcl_skip(h);
        } else if (hcl_is_ordered_json(h)) {
            break;
        }
    }
    json_decref(seen);
    return rc;
}

static int take_all(struct hcl *h, json_t *root)
{
    if (hcl_at_text(h, "\xef\xbb\xbf")) { /* stored ACL rules can start with a byte order mark */
        h->p += 3;
    }
    for (; h->p < h->end && isspace((unsigned char)*h->p); h->p++) {
        h->line += *h->p == '\n';
    }
    const char *first = h->p;
    const unsigned first_line = h->line;
    int rc = hcl_skip(h);
    if (rc == 0 && h->json && hcl_at(h, '{')) {
        return take_object(h, root);
    }
    if (rc == 0 && h->p != first && hcl_at(h, '{') && hcl_explains_errors(h)) {
        h->line = first_line; /* a comment precedes a JSON object */
        return hcl_bad(h, SYNTAX_JSON_COMMENT);
    }
    rc = rc == 0 ? take_members(h, root) : rc;
    if (rc == 0 && h->p != h->end) {
        rc = hcl_unexpected(h, "a key");
    }
    return rc;
}

static const char *hcl_end_of(struct slice text)
{
    return text.len == 0 ? text.p : text.p + text.len; /* of none, that may be NULL */
}

/* @h has the options: origin, e, strict, ordered and json. */
static int parse(struct slice text, struct hcl h, json_t **root)
{
    const char *origin = h.origin;
    struct errmsg *e = h.e;
    h.begin = h.p = text.p;
    h.end = hcl_end_of(text);
    h.line = 1;
    *root = json_object();
    int rc = *root == NULL ? E_NOMEM : 0;
    if (rc == 0 && text.len > 0 && memchr(text.p, '\0', text.len) != NULL) {
        rc = err_set(e, E_INVAL, "%s: not a text file: it contains a NUL byte", origin);
    }
    rc = rc == 0 ? take_all(&h, *root) : rc;
    if (rc == 0 && h.json && h.strict && memchr(h.p, '"', (size_t)(h.end - h.p)) != NULL) {
        rc = hcl_unexpected(&h, "the end of the text");
    }
    if (rc != 0) {
        if (rc == E_NOMEM) {
            err_set(e, rc, "%s: %s", origin, err_text(rc));
        }
        json_decref(*root);
        *root = NULL;
    }
    return rc;
}

int hcl_parse(struct slice text, const char *origin, json_t **root, struct errmsg *e)
{
    return parse(text, (struct hcl){.origin = origin, .e = e}, root);
}

int hcl_parse_file(struct slice text,
                   const char *origin,
                   json_t **root,
                   unsigned *replaced_line,
                   struct errmsg *e)
{
    const struct hcl h = {.origin = origin, .e = e, .file = true, .replaced_line = replaced_line};
    if (replaced_line != NULL) {
        *replaced_line = 0;
    }
    struct buf unified = BUF_INIT;
    text_file_unify_newlines(&unified, text);
    *root = NULL;
    const int rc = buf_ok(&unified) ? parse(buf_slice(&unified), h, root)
                                    : err_set(e, E_NOMEM, "%s: %s", origin, err_text(E_NOMEM));
    text_file_wipe(&unified);
    return rc;
}

int hcl_parse_strict(struct slice text, const char *origin, json_t **root, struct errmsg *e)
{
    return parse(text, (struct hcl){.origin = origin, .e = e, .strict = true}, root);
}

int hcl_parse_ordered(struct slice text, bool strict, json_t **root)
{
    size_t first = 0;
    while (first < text.len && isspace((unsigned char)text.p[first])) {
        first++;
    }
    const bool json = first < text.len && text.p[first] == '{';
    return parse(text, (struct hcl){.origin = "", .strict = strict, .ordered = true, .json = json},
                 root);
}

unsigned hcl_line_of(struct slice text, const char *path)
{
    struct hcl h = {.p = text.p,
                    .end = hcl_end_of(text),
                    .line = 1,
                    .origin = "",
                    .json = true,
                    .path = BUF_INIT,
                    .wanted = slice_str(path),
                    .objects = json_object()}; /* NULL: any object will do */
    json_t *root = json_object();
    if (root != NULL) {
        (void)take_all(&h, root); /* what it cannot read behind @path is of no interest */
    }
    json_decref(root);
    json_decref(h.objects);
    buf_fini(&h.path);
    return h.found;
}
