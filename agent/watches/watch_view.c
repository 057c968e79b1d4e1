#include "agent/watches/watch_view.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

enum { WAIT_AFTER_HANDLER_S = 1 };

/* Records @event. Returns false if an earlier result has listed it. */
static bool watch_view_add_event(struct watch_view *v, const json_t *event)
{
    const json_t *id = json_object_get(event, "ID");
    const uint64_t hash =
        hash64(HASH64_INIT, slice_of(json_string_value(id), json_string_length(id)));
    for (size_t i = 0; i < WATCH_EVENTS_MAX; i++) {
        if (v->events[i] == hash) {
            return false;
        }
    }
    v->events[v->next_event++ % WATCH_EVENTS_MAX] = hash;
    return true;
}

/* Removes the events up to the last known one. Neither the latest ID nor an LTime would do as a
 * cursor: a lagging server lacks that ID, and LTime starts again in a rebuilt cluster. */
static void keep_new_events(struct watch_view *v, json_t *all)
{
    size_t from = 0;
    for (size_t i = 0; i < json_array_size(all); i++) {
        if (!watch_view_add_event(v, json_array_get(all, i)) || !v->any) {
            from = i + 1;
        }
    }
    for (size_t i = 0; i < from; i++) {
        (void)json_array_remove(all, 0); /* it is there */
    }
}

/* An entry with the members that Consul's handlers get, in their order. */
static json_t *shape_entry(const json_t *entry)
{
    static const char *const names[] = {"Key",   "CreateIndex", "ModifyIndex", "LockIndex",
                                        "Flags", "Value",       "Session"};
    json_t *out = json_object();
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        json_t *v = json_object_get(entry, names[i]);
        (void)json_object_set_new(out, names[i], v == NULL ? json_string("") : json_incref(v));
    }
    return out; /* without memory it lacks something, as every answer might */
}

/* "[{...}]" without its brackets. */
static void entry_of_list(struct buf *b)
{
    const char *from = b->len == 0 ? NULL : memchr(b->p, '{', b->len);
    while (from != NULL && b->len > 0 && b->p[b->len - 1] != '}') {
        b->len--;
    }
    if (from != NULL) {
        b->len -= (size_t)(from - b->p);
        memmove(b->p, from, b->len);
    }
}

/* What Consul gives a handler: a key's entry itself, null for what is not there, one line of text.
 * An answer with flags above 2^63, which jansson does not read, keeps its text. */
static void watch_view_shape(struct watch_view *v, const char *type, struct http_answer *a)
{
    bool keys = strncmp(type, "key", 3) == 0;
    json_t *root = a->status == 404 || a->body.len == 0
                       ? json_null()
                       : json_loadb(a->body.p, a->body.len, JSON_ALLOW_NUL, NULL);
    for (size_t i = 0; keys && i < json_array_size(root); i++) {
        (void)json_array_set_new(root, i, shape_entry(json_array_get(root, i))); /* it is there */
    }
    if (v->delivers_events) {
        keep_new_events(v, root);
    }
    json_t *shown =
        strcmp(type, "key") == 0 && json_is_array(root) ? json_array_get(root, 0) : root;
    char *text = json_dumps(shown, JSON_COMPACT | JSON_ENCODE_ANY);
    if (text != NULL) {
        buf_reset(&a->body);
        buf_add_str(&a->body, text);
    } else if (strcmp(type, "key") == 0) {
        entry_of_list(&a->body);
    }
    free(text);
    json_decref(root);
    buf_add_char(&a->body, '\n');
}

int watch_view_ask(struct watch_view *v,
                   const struct http_client *c,
                   const char *path,
                   int wait_s,
                   struct http_answer *a,
                   struct errmsg *e)
{
    if (v->has_delivered) {
        wait_s = WAIT_AFTER_HANDLER_S;
    }
    struct buf b = BUF_INIT;
    buf_add_str(&b, path);
    const char sep = strchr(path, '?') == NULL ? '?' : '&';
    if (v->hash[0] != '\0') {
        buf_printf(&b, "%chash=%s&wait=%ds", sep, v->hash, wait_s);
    } else if (v->index > 0) {
        buf_printf(&b, "%cindex=%llu&wait=%ds", sep, (unsigned long long)v->index, wait_s);
    } else if (v->delivers_events) {
        buf_printf(&b, "%cconsistent", sep); /* an event that this list lacks will count as new */
    }
    buf_add_char(&b, '\0');
    int rc = buf_ok(&b) ? http_call(c, "GET", b.p, slice_of(NULL, 0), a, e)
                        : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&b);
    v->has_delivered = v->has_delivered && (rc != 0 || a->status >= 500);
    /* What is not there can be waited for only by an index. */
    bool missing = rc == 0 && a->status == 404 && a->index > 0;
    if (rc == 0 && a->status != 200 && !missing) {
        /* The other remedies name flags and variables, which a watch in a file does not have. */
        const char *rule = a->status == 403 && a->rights.missing[0] != '\0' ? http_cure(a) : "";
        rc = err_set(e, a->status >= 500 ? E_BUSY : E_INVAL, "%s %d (%.*s)%s", http_status_label(c),
                     a->status, a->body.len < 300 ? (int)a->body.len : 300,
                     a->body.len == 0 ? "" : a->body.p, rule);
        buf_fini(&a->body);
    }
    if (rc == 0 && a->rights.missing[0] != '\0') { /* the handler would believe that all is gone */
        rc = err_set(e, E_DENIED, "the token cannot read any of the watched data; it needs %s",
                     a->rights.missing);
        buf_fini(&a->body);
    }
    return rc;
}

bool watch_view_take(struct watch_view *v, const char *type, struct http_answer *a)
{
    uint64_t hash = hash64(HASH64_INIT + (uint64_t)a->status, buf_slice(&a->body));
    /* The index does not decide, because a change of the token's permissions keeps it. */
    bool another = !v->any || hash != v->seen;
    if (another) {
        watch_view_shape(v, type, a);
        another = !v->any || !v->delivers_events || !slice_is(buf_slice(&a->body), "[]\n");
    }
    /* An index that went back, after a restore, is taken as it is: it is no reason to begin anew.
     */
    v->index = a->index;
    v->seen = hash;
    v->any = true;
    v->has_delivered = another;
    memcpy(v->hash, a->hash, sizeof v->hash);
    return another;
}
