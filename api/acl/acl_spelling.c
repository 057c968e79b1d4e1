/* Consul reads `Policy = "READ"`, and the rules are stored in the spelling `policy = "read"`.
 *
 * A word counts by its neighbours: in `key "READ" { Policy = "READ" }` the first one is a name, as
 * no sign stands before it, and `"Policy": {` is one, too, as no text follows it. */
#include "api/acl/acl_spelling.h"

#include "registry/acl/acl_rules.h"
#include "registry/acl/acl_rules_translate.h"

static bool is_word_char(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
}

static bool is_one_of(struct slice word, const char *const *words, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (slice_ieq(word, slice_str(words[i]))) {
            return true;
        }
    }
    return false;
}

static size_t skip_blanks(struct slice s, size_t at)
{
    while (at < s.len && memchr(" \t\r\n", s.p[at], 4) != NULL) {
        at++;
    }
    return at;
}

/* Does what stands at @at give a text to the word before it? */
static bool gives_text(struct slice s, size_t at)
{
    at = skip_blanks(s, at);
    if (at == s.len || (s.p[at] != '=' && s.p[at] != ':')) {
        return false;
    }
    at = skip_blanks(s, at + 1);
    return at < s.len && s.p[at] == '"';
}

/* The end of the text in quotes, or of the word, that begins at @at; @at if neither does. */
static size_t token_end(struct slice s, size_t at)
{
    size_t i = at;
    if (s.p[at] != '"') {
        while (i < s.len && is_word_char(s.p[i])) {
            i++;
        }
        return i;
    }
    for (i++; i < s.len && s.p[i] != '"'; i++) {
        i += s.p[i] == '\\' ? 1 : 0;
    }
    return i < s.len ? i + 1 : s.len;
}

/* Returns true if @at is a comma between a value and the end of its object or list. @before is the
 * last character before it that is not white space. */
static bool is_trailing_comma(struct slice s, size_t at, char before)
{
    if (s.p[at] != ',' || memchr("{[,:", before, 4) != NULL) {
        return false;
    }
    const size_t next = skip_blanks(s, at + 1);
    return next < s.len && (s.p[next] == '}' || s.p[next] == ']');
}

void acl_spell_rules(struct buf *out, struct slice rules)
{
    static const char *const keys[] = {"policy", "intentions"};
    static const char *const values[] = {"read", "list", "write", "deny"};
    char before = ' '; /* the last that was no blank */
    const size_t first = skip_blanks(rules, 0);
    const bool json = first < rules.len && rules.p[first] == '{';
    for (size_t i = 0; i < rules.len;) {
        if (json && is_trailing_comma(rules, i, before)) {
            i++;
            continue;
        }
        const size_t end = token_end(rules, i);
        if (end == i) {
            before = skip_blanks(rules, i) == i ? rules.p[i] : before;
            buf_add_char(out, rules.p[i++]);
            continue;
        }
        const size_t quote = rules.p[i] == '"' && end - i > 1 ? 1 : 0;
        struct slice word = slice_of(rules.p + i + quote, end - i - 2 * quote);
        const bool lower = ((before == '=' || before == ':') && is_one_of(word, values, 4)) ||
                           (is_one_of(word, keys, 2) && gives_text(rules, end));
        for (; i < end; i++) {
            buf_add_char(out, lower ? slice_lower(rules.p[i]) : rules.p[i]);
        }
        before = rules.p[end - 1];
    }
}

/* Compiles @text as a server compiles a stored policy. *@out is NULL after an error. */
static int spelling_compile(struct slice text, struct acl **out, struct errmsg *e)
{
    struct acl_rules rules = ACL_RULES_INIT;
    const int rc = acl_rules_parse(text, &rules, e);
    *out = rc == 0 ? acl_new(&rules, false) : NULL;
    acl_rules_fini(&rules);
    return rc == 0 && *out == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : rc;
}

/* Returns 0 if @text can be stored and has the permissions of @meaning. @meaning is NULL if Consul
 * rejects the rules: earlier releases accept some of them, so they remain valid. */
static int spelling_verify(struct slice text,
                           const struct acl *meaning,
                           enum acl_rules_origin origin,
                           struct errmsg *e)
{
    if (meaning == NULL && origin == ACL_RULES_WRITTEN) {
        return acl_rules_check(text, e);
    }
    struct acl *compiled;
    int rc = spelling_compile(text, &compiled, e);
    if (rc == 0 && meaning != NULL && !acl_same(compiled, meaning)) {
        rc = E_INVAL;
    }
    acl_free(compiled);
    return rc;
}

/* Chooses the first text that has Consul's meaning: the original, the original with lowercase
 * keywords, or the translation, which has no comments. */
static int spelling_choose(struct slice *rules,
                           enum acl_rules_origin origin,
                           struct buf *storage,
                           struct errmsg *e)
{
    if (rules->len > ACL_TEXT_MAX) {
        return acl_rules_check(*rules, e);
    }
    struct errmsg unused;
    struct buf translation = BUF_INIT;
    struct acl *meaning = NULL;
    int rc = acl_rules_translate(*rules, origin, &translation);
    rc = rc == 0 ? spelling_compile(buf_slice(&translation), &meaning, &unused) : rc;
    rc = rc == E_NOMEM ? rc : spelling_verify(*rules, meaning, origin, e);
    if (rc == E_INVAL) {
        acl_spell_rules(storage, *rules);
        /* The stored text must be valid in a later update, so it cannot repeat an attribute. */
        const struct slice spelled = buf_slice(storage);
        if (buf_ok(storage) && acl_rules_check(spelled, &unused) == 0 &&
            (meaning != NULL ? spelling_verify(spelled, meaning, origin, &unused) == 0
                             : origin == ACL_RULES_WRITTEN)) {
            rc = 0;
        } else if (meaning != NULL) {
            buf_reset(storage);
            buf_add_slice(storage, buf_slice(&translation));
            rc = buf_ok(storage) ? 0 : E_NOMEM;
        }
        if (rc == 0) {
            *rules = buf_slice(storage);
            e->text[0] = '\0';
        }
    }
    acl_free(meaning);
    buf_fini(&translation);
    return rc == E_NOMEM ? err_set(e, rc, "%s", err_text(rc)) : rc;
}

int acl_accept_rules(struct slice *rules, struct buf *storage, struct errmsg *e)
{
    return spelling_choose(rules, ACL_RULES_WRITTEN, storage, e);
}

int acl_accept_imported_rules(struct slice *rules, struct buf *storage, struct errmsg *e)
{
    return spelling_choose(rules, ACL_RULES_IMPORTED, storage, e);
}
