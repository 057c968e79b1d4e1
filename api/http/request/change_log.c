/* How: headers are looked at only when something has changed. What a client chose is shown so that
 * it can neither pass for another pair of the line nor spoil its JSON. */
#include "api/http/request/change_log.h"

#include "api/http/request/request.h"
#include "base/log/log.h"

enum { SHOWN_MAX = 256 }; /* bytes of a header or path; a traceparent has 55 */

static const struct {
    const char *header;
    const char *key;
} ids[] = {{"X-Request-Id", "request_id"},
           {"X-Correlation-Id", "correlation_id"},
           {"Traceparent", "traceparent"}};
enum { N_IDS = sizeof ids / sizeof ids[0] };

static void add_shown(struct buf *b, const char *key, struct slice s)
{
    buf_printf(b, " %s=", key);
    for (size_t i = 0; i < s.len && i < SHOWN_MAX; i++) {
        buf_add_char(b, s.p[i] > ' ' && s.p[i] <= '~' ? s.p[i] : '?');
    }
}

bool api_has_trace_id(const struct api_req *r)
{
    for (size_t i = 0; i < N_IDS; i++) {
        if (api_header(r, ids[i].header).len > 0) {
            return true;
        }
    }
    return false;
}

static void warn(const struct trace *t)
{
    struct buf pairs = BUF_INIT; /* without memory for it the line says less */
    if (t->sentence != NULL) {
        add_shown(&pairs, t->key, t->id);
    }
    log_warn("agent", "Accepted a registration with warnings:%.*s warning=%s", (int)pairs.len,
             pairs.len == 0 ? "" : pairs.p, t->warning);
    buf_fini(&pairs);
}

void change_log_write(const struct api_req *r, uint64_t index)
{
    const struct trace *t = &request_of(r)->trace;
    if (t->warning != NULL) {
        warn(t);
    }
    if (!log_enabled(LOG_LEVEL_INFO) || (t->sentence == NULL && !api_has_trace_id(r))) {
        return;
    }
    struct buf pairs = BUF_INIT; /* without memory for it the line ends early */
    if (t->sentence != NULL) {
        add_shown(&pairs, t->key, t->id);
    } else {
        add_shown(&pairs, "method", r->method_text);
        add_shown(&pairs, "path", r->path);
    }
    if (index > 0) {
        buf_printf(&pairs, " index=%llu", (unsigned long long)index);
    }
    for (size_t i = 0; i < N_IDS; i++) {
        struct slice id = api_header(r, ids[i].header);
        if (id.len > 0) {
            add_shown(&pairs, ids[i].key, id);
        }
    }
    log_info("agent", "%s:%.*s", t->sentence != NULL ? t->sentence : "Applied a write request",
             (int)pairs.len, pairs.len == 0 ? "" : pairs.p);
    buf_fini(&pairs);
}

void api_log_change(const struct api_req *r)
{
    change_log_write(r, 0);
}

void api_log_as(struct api_req *r, const char *sentence, const char *key, struct slice id)
{
    struct trace *t = &request_of(r)->trace;
    t->sentence = sentence;
    t->key = key;
    t->id = id;
}

void api_log_warning(struct api_req *r, const char *text)
{
    request_of(r)->trace.warning = text;
}
