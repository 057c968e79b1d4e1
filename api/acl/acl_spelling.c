/* Consul reads `Policy = "READ"`, and older servers here do not. So what is stored is spelt as they
 * know it.
 *
 * A word counts by its neighbours: in `key "READ" { Policy = "READ" }` the first one is a name, as
 * no sign stands before it, and `"Policy": {` is one, too, as no text follows it. */
#include "api/acl/acl_spelling.h"

#include "registry/acl/acl_rules.h"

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

int acl_accept_rules(struct slice *rules, struct buf *storage, struct errmsg *e)
{
    struct errmsg unused;
    const int rc = acl_rules_check(*rules, e);
    if (rc == 0 || rules->len > ACL_TEXT_MAX) {
        return rc;
    }
    acl_spell_rules(storage, *rules);
    if (!buf_ok(storage) || acl_rules_check(buf_slice(storage), &unused) != 0) {
        return rc;
    }
    *rules = buf_slice(storage);
    e->text[0] = '\0';
    return 0;
}
