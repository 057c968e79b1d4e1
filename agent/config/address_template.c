/* A small part of Go's text/template:
 *
 *     text     ::= { any text | "{{" pipeline "}}"
 *                  | "{{" ( "range" | "with" ) pipeline "}}" text "{{" "end" "}}" }
 *     pipeline ::= call { "|" call }
 *     call     ::= name { "quoted" | `quoted` | number | "." }
 *
 * The first call of a pipeline makes a list of addresses, or a text; each further one takes what
 * stands before it. The dot is all addresses, or within a block those that it is for. */
#include "agent/config/address_template.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum { ARGS_MAX = 2, WORD_SIZE = 256, ACTION_SIZE = 1024, STEPS_MAX = 10000 };

struct call {
    char name[32];
    char args[ARGS_MAX][WORD_SIZE];
    unsigned n_args;
    bool takes_dot; /* "Attr "address" ." */
};

/* What a pipeline has come to. */
struct value {
    struct interface_list list;
    struct buf text;
    bool is_text;
};

/* ---- reading ---- */

static const char *template_skip_space(const char *p)
{
    while (isspace((unsigned char)*p)) {
        p++;
    }
    return p;
}

/* One argument, quoted or a number. NULL: it is neither, or too long. */
static const char *read_argument(const char *p, char out[WORD_SIZE])
{
    char quote = *p == '"' || *p == '`' ? *p++ : '\0';
    size_t n = 0;
    while (*p != '\0' && (quote != '\0' ? *p != quote : strchr("+-0123456789", *p) != NULL)) {
        p += *p == '\\' && quote == '"' && p[1] != '\0';
        if (n + 1 == WORD_SIZE) {
            return NULL;
        }
        out[n++] = *p++;
    }
    out[n] = '\0';
    return quote == '\0' ? (n == 0 ? NULL : p) : *p == quote ? p + 1 : NULL;
}

/* Up to "|" or the end of the template. NULL: this is no call. */
static const char *read_call(const char *p, struct call *out)
{
    size_t n = 0;
    *out = (struct call){.name = ""};
    p = template_skip_space(p);
    while ((isalpha((unsigned char)*p) || *p == '.') && n + 1 < sizeof out->name) {
        out->name[n++] = *p++;
    }
    out->name[n] = '\0';
    for (p = template_skip_space(p); *p != '|' && *p != '\0'; p = template_skip_space(p)) {
        if (*p == '.') {
            out->takes_dot = true;
            p++;
            continue;
        }
        p = out->n_args == ARGS_MAX ? NULL : read_argument(p, out->args[out->n_args++]);
        if (p == NULL) {
            return NULL;
        }
    }
    return n == 0 ? NULL : p;
}

/* ---- calls ---- */

/* Private or public addresses: of interfaces that are up, the one that leads out first. */
static int take_forwardable(struct value *v, bool private, struct errmsg *e)
{
    int rc = interfaces_filter(&v->list, true, "flags", "forwardable", e);
    rc = rc == 0 ? interfaces_filter(&v->list, true, "flags", "up", e) : rc;
    rc = rc == 0 ? interfaces_sort(&v->list, "default,type,size", e) : rc;
    return rc == 0 ? interfaces_filter(&v->list, private, "rfc", "6890", e) : rc;
}

static int template_join(struct value *v,
                         const char *attribute,
                         const char *between,
                         struct errmsg *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < v->list.n; i++) {
        buf_add_str(&v->text, i > 0 ? between : "");
        rc = interface_attribute(&v->text, &v->list.items[i], attribute, e);
    }
    v->is_text = true;
    return rc;
}

static int template_first(struct value *v, const char *attribute, struct errmsg *e)
{
    v->list.n = v->list.n > 1 ? 1 : v->list.n;
    return template_join(v, attribute, "", e);
}

static int call_all(struct value *v, const struct call *c, struct errmsg *e)
{
    (void)v;
    (void)c;
    (void)e;
    return 0;
}

static int call_default(struct value *v, const struct call *c, struct errmsg *e)
{
    size_t n = 0;
    (void)c;
    (void)e;
    for (size_t i = 0; i < v->list.n; i++) {
        if (v->list.items[i].leads_out) {
            v->list.items[n++] = v->list.items[i];
        }
    }
    v->list.n = n;
    return 0;
}

/* "GetPrivateInterfaces" or "GetPublicInterfaces". */
static int call_interfaces(struct value *v, const struct call *c, struct errmsg *e)
{
    return take_forwardable(v, strncmp(c->name, "GetPrivate", 10) == 0, e);
}

static int call_ip(struct value *v, const struct call *c, struct errmsg *e)
{
    int rc = call_interfaces(v, c, e);
    return rc == 0 ? template_first(v, "address", e) : rc;
}

static int call_ips(struct value *v, const struct call *c, struct errmsg *e)
{
    int rc = interfaces_sort(&v->list, "type,size", e);
    rc = rc == 0 ? interfaces_filter(&v->list, true, "flags", "forwardable", e) : rc;
    rc = rc == 0
             ? interfaces_filter(&v->list, strcmp(c->name, "GetPrivateIPs") == 0, "rfc", "6890", e)
             : rc;
    return rc == 0 ? template_join(v, "address", " ", e) : rc;
}

/* "GetInterfaceIP" or "GetInterfaceIPs". */
static int call_interface(struct value *v, const struct call *c, struct errmsg *e)
{
    bool one = strcmp(c->name, "GetInterfaceIP") == 0;
    int rc = interfaces_filter(&v->list, true, "name", c->args[0], e);
    rc = rc == 0 && one ? interfaces_filter(&v->list, true, "flags", "forwardable", e) : rc;
    rc = rc == 0 ? interfaces_sort(&v->list, "type,size", e) : rc;
    return rc != 0 ? rc
           : one   ? template_first(v, "address", e)
                   : template_join(v, "address", " ", e);
}

static int call_include(struct value *v, const struct call *c, struct errmsg *e)
{
    return interfaces_filter(&v->list, c->name[0] == 'i', c->args[0], c->args[1], e);
}

static int call_sort(struct value *v, const struct call *c, struct errmsg *e)
{
    return interfaces_sort(&v->list, c->args[0], e);
}

static int call_unique(struct value *v, const struct call *c, struct errmsg *e)
{
    return interfaces_unique(&v->list, c->args[0], e);
}

static int call_math(struct value *v, const struct call *c, struct errmsg *e)
{
    return interfaces_math(&v->list, c->args[0], c->args[1], e);
}

static int call_limit(struct value *v, const struct call *c, struct errmsg *e)
{
    long n = atol(c->args[0]);
    (void)e;
    v->list.n = n >= 0 && (size_t)n < v->list.n ? (size_t)n : v->list.n;
    return 0;
}

static int call_offset(struct value *v, const struct call *c, struct errmsg *e)
{
    long n = atol(c->args[0]);
    size_t away = (size_t)labs(n);
    if (away > v->list.n) {
        return err_set(e, E_INVAL, "offset %ld is out of range for %zu addresses", n, v->list.n);
    }
    size_t from = n < 0 ? v->list.n - away : away;
    memmove(v->list.items, v->list.items + from, (v->list.n - from) * sizeof v->list.items[0]);
    v->list.n -= from;
    return 0;
}

static int call_attr(struct value *v, const struct call *c, struct errmsg *e)
{
    return template_first(v, c->args[0], e);
}

static int call_join(struct value *v, const struct call *c, struct errmsg *e)
{
    return template_join(v, c->args[0], c->args[1], e);
}

static const struct {
    const char *name;
    unsigned n_args;
    bool begins; /* a pipeline; the others go on with one */
    int (*run)(struct value *v, const struct call *c, struct errmsg *e);
} functions[] = {
    {".", 0, true, call_all},
    {"GetAllInterfaces", 0, true, call_all},
    {"GetDefaultInterfaces", 0, true, call_default},
    {"GetPrivateInterfaces", 0, true, call_interfaces},
    {"GetPublicInterfaces", 0, true, call_interfaces},
    {"GetPrivateIP", 0, true, call_ip},
    {"GetPrivateIPs", 0, true, call_ips},
    {"GetPublicIP", 0, true, call_ip},
    {"GetPublicIPs", 0, true, call_ips},
    {"GetInterfaceIP", 1, true, call_interface},
    {"GetInterfaceIPs", 1, true, call_interface},
    {"include", 2, false, call_include},
    {"exclude", 2, false, call_include},
    {"sort", 1, false, call_sort},
    {"unique", 1, false, call_unique},
    {"limit", 1, false, call_limit},
    {"offset", 1, false, call_offset},
    {"math", 2, false, call_math},
    {"attr", 1, false, call_attr},
    {"Attr", 1, false, call_attr},
    {"join", 2, false, call_join},
};

static int run_call(struct value *v, const struct call *c, bool first_one, struct errmsg *e)
{
    for (size_t i = 0; i < sizeof functions / sizeof functions[0]; i++) {
        if (strcmp(functions[i].name, c->name) != 0) {
            continue;
        }
        if (functions[i].begins != first_one || v->is_text) {
            return err_set(e, E_INVAL,
                           first_one
                               ? "%s needs a list as input, passed with \"|\""
                               : "%s cannot be applied to the result of the previous function",
                           c->name);
        }
        return functions[i].n_args == c->n_args
                   ? functions[i].run(v, c, e)
                   : err_set(e, E_INVAL, "%s expects %u quoted arguments, got %u", c->name,
                             functions[i].n_args, c->n_args);
    }
    return err_set(e, E_INVAL, "unknown function \"%s\"", c->name);
}

/* Run the calls of @text, which begins with the list @dot, into *@v, which the caller frees. */
static int run_pipeline(struct value *v,
                        const char *text,
                        const struct interface_list *dot,
                        struct errmsg *e)
{
    int rc = 0;
    const char *p = text;
    v->list.n = dot->n;
    memcpy(v->list.items, dot->items, dot->n * sizeof dot->items[0]);
    v->text = (struct buf)BUF_INIT;
    v->is_text = false;
    for (bool begins = true; rc == 0 && (begins || *p == '|'); begins = false) {
        struct call c;
        p = read_call(begins ? p : p + 1, &c);
        if (p == NULL) {
            return err_set(e, E_INVAL,
                           "expected a function such as GetInterfaceIP \"eth0\", or a list "
                           "followed by filters that are separated by \"|\"");
        }
        rc = run_call(v, &c, begins && !c.takes_dot, e);
    }
    return rc;
}

/* ---- texts with templates ---- */

/* A text while it is expanded. */
struct run {
    const char *p; /* what comes next */
    struct buf *out;
    const struct interface_list *all;
    unsigned steps; /* pipelines, over all */
    unsigned depth;
    struct errmsg *e;
};

/* What stands between the next braces. */
enum action_kind { ACTION_NONE, ACTION_SHOW, ACTION_RANGE, ACTION_WITH, ACTION_END };

struct action {
    enum action_kind kind;
    char text[ACTION_SIZE];
};

/* The end of a template, "}}", outside of quotes. */
static const char *template_end(const char *p)
{
    char quote = '\0';
    for (; *p != '\0'; p++) {
        if (quote != '\0') {
            quote = *p == quote ? '\0' : quote;
        } else if (*p == '"' || *p == '`') {
            quote = *p;
        } else if (strncmp(p, "}}", 2) == 0) {
            return p;
        }
    }
    return NULL;
}

/* Go up to the next action, and behind it; the text before it is left in *@before. Its marks for
 * white space, "{{-" and "-}}", mean nothing here: addresses are separated by any. */
static int next_action(struct run *r, struct slice *before, struct action *out)
{
    static const struct {
        const char *word;
        enum action_kind kind;
    } words[] = {{"range ", ACTION_RANGE}, {"with ", ACTION_WITH}, {"end", ACTION_END}};
    const char *open = strstr(r->p, "{{");
    const char *end = open == NULL ? NULL : template_end(open + 2);
    *before = open == NULL ? slice_str(r->p) : slice_of(r->p, (size_t)(open - r->p));
    out->kind = ACTION_NONE;
    if (open == NULL) {
        r->p += before->len;
        return 0;
    }
    if (end == NULL) {
        return err_set(r->e, E_INVAL, "missing }} at the end of the template");
    }
    const char *from = open + 2 + (open[2] == '-');
    from = template_skip_space(from);
    size_t n = end > from ? (size_t)(end - from) : 0;
    n -= n > 0 && from[n - 1] == '-';
    while (n > 0 && isspace((unsigned char)from[n - 1])) {
        n--;
    }
    if (n >= sizeof out->text) {
        return err_set(r->e, E_INVAL, "the template is longer than %d characters", ACTION_SIZE - 1);
    }
    memcpy(out->text, from, n);
    out->text[n] = '\0';
    out->kind = ACTION_SHOW;
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        size_t len = strlen(words[i].word);
        if (strncmp(out->text, words[i].word, len) == 0) {
            out->kind = words[i].kind;
            memmove(out->text, out->text + len, n + 1 - len);
        }
    }
    r->p = end + 2;
    return 0;
}

/* Go behind the {{end}} of a block that is not wanted. */
static int skip_block(struct run *r)
{
    struct slice before;
    struct action a = {.kind = ACTION_NONE};
    unsigned open = 1;
    while (open > 0) {
        int rc = next_action(r, &before, &a);
        if (rc != 0 || a.kind == ACTION_NONE) {
            return rc != 0 ? rc : err_set(r->e, E_INVAL, "missing {{end}} at the end of a block");
        }
        open += a.kind == ACTION_RANGE || a.kind == ACTION_WITH;
        open -= a.kind == ACTION_END;
    }
    return 0;
}

static int template_expand(struct run *r, const struct interface_list *dot);

/* The block behind {{range}} once for each address of @list; behind {{with}} once for all. */
static int expand_blocks(struct run *r, struct interface_list *list, bool each)
{
    const char *body = r->p;
    struct interface_list *one = each ? malloc(sizeof *one) : list;
    int rc = one == NULL      ? err_set(r->e, E_NOMEM, "%s", err_text(E_NOMEM))
             : ++r->depth > 4 ? err_set(r->e, E_INVAL, "blocks are nested too deeply")
                              : 0;
    for (size_t i = 0; rc == 0 && i < (each ? list->n : list->n > 0); i++) {
        if (each) {
            one->items[0] = list->items[i];
            one->n = 1;
        }
        r->p = body;
        rc = template_expand(r, one);
    }
    r->depth--;
    if (each) {
        free(one);
    }
    r->p = body;
    return rc == 0 ? skip_block(r) : rc;
}

static int run_action(struct run *r, const struct action *a, const struct interface_list *dot)
{
    if (++r->steps > STEPS_MAX) {
        return err_set(r->e, E_TOOBIG, "more than %d steps", STEPS_MAX);
    }
    struct value *v = malloc(sizeof *v);
    if (v == NULL) {
        return err_set(r->e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    bool anew = strncmp(a->text, "Get", 3) == 0; /* also within a block */
    int rc = run_pipeline(v, a->text, anew ? r->all : dot, r->e);
    if (rc == 0 && v->is_text != (a->kind == ACTION_SHOW)) {
        rc = err_set(r->e, E_INVAL,
                     v->is_text ? "range and with require a list of interfaces"
                                : "the result is a list: add | attr \"address\"");
    }
    if (rc == 0 && a->kind != ACTION_SHOW) {
        rc = expand_blocks(r, &v->list, a->kind == ACTION_RANGE);
    }
    buf_add_slice(r->out, buf_slice(&v->text));
    buf_fini(&v->text);
    free(v);
    return rc;
}

/* Up to the end of the text, or behind the {{end}} of this block. */
static int template_expand(struct run *r, const struct interface_list *dot)
{
    for (;;) {
        struct slice before;
        struct action a;
        int rc = next_action(r, &before, &a);
        buf_add_slice(r->out, before);
        if (rc != 0 || a.kind == ACTION_NONE || a.kind == ACTION_END) {
            bool ended = a.kind == ACTION_END;
            return rc != 0 || ended == (r->depth > 0) ? rc
                   : ended ? err_set(r->e, E_INVAL, "{{end}} without {{range}} or {{with}}")
                           : err_set(r->e, E_INVAL, "missing {{end}} at the end of a block");
        }
        rc = run_action(r, &a, dot);
        if (rc != 0) {
            return rc;
        }
    }
}

int address_template_among(struct buf *out,
                           const char *key,
                           const char *text,
                           const struct interface_list *all,
                           struct errmsg *e)
{
    struct errmsg why = {""};
    struct run r = {.p = text, .out = out, .all = all, .e = &why};
    int rc = template_expand(&r, all);
    return rc == 0 ? 0 : err_set(e, rc, "%s: %.200s: %s", key, text, why.text);
}

int address_template(struct buf *out, const char *key, const char *text, struct errmsg *e)
{
    if (strstr(text, "{{") == NULL) {
        buf_add_str(out, text);
        return 0;
    }
    struct interface_list *all = malloc(sizeof *all);
    int rc = all == NULL ? err_set(e, E_NOMEM, "%s: %s", key, err_text(E_NOMEM))
                         : interfaces_read(all, e);
    rc = rc == 0 ? address_template_among(out, key, text, all, e) : rc;
    free(all);
    return rc;
}
