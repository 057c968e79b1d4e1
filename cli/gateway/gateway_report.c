/* PUT /v1/routes/gateways/NAME. A registry that takes no reports, as it is older or the token may
 * not, is asked again every hour. */
#include "cli/gateway/gateway_report.h"

#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/date.h"
#include "base/text/json.h"

void gateway_report_init(struct gateway_report *r,
                         struct cli_call *call,
                         const char *format,
                         const char *name)
{
    *r = (struct gateway_report){.call = call, .format = format};
    if (name != NULL) {
        (void)strncpy(r->name, name, sizeof r->name - 1); /* a longer one is refused anyway */
    } else if (gethostname(r->name, sizeof r->name - 1) != 0) {
        (void)strcpy(r->name, "localhost"); /* there is none */
    }
}

void gateway_report_fini(struct gateway_report *r)
{
    buf_fini(&r->why);
}

void gateway_report_runs(struct gateway_report *r, uint64_t index, bool changed)
{
    const bool turned = r->newer != NEWER_NONE || r->index == 0;
    /* The servers compare the index with their own, so it is reported even with the same routes. */
    const bool is_new = changed || index != r->index;
    r->need = turned                              ? REPORT_TURNED
              : is_new && r->need == REPORT_ALIVE ? REPORT_CHANGED
                                                  : r->need;
    r->since_ns = changed || r->index == 0 ? clock_wall_ns() : r->since_ns;
    if (r->newer == NEWER_REFUSED) {
        r->at_ms[REPORT_TURNED] = 0; /* the token may have regained the permission to report */
    }
    r->index = index;
    r->newer = NEWER_NONE;
}

void gateway_report_keeps(struct gateway_report *r,
                          enum report_newer newer,
                          uint64_t index,
                          const char *why,
                          struct slice more)
{
    struct buf text = BUF_INIT;
    buf_add_str(&text, why);
    buf_add_str(&text, more.len > 0 ? "\n" : "");
    buf_add_slice(&text, more);
    if (r->newer != newer || !slice_eq(buf_slice(&text), buf_slice(&r->why))) {
        r->need = REPORT_TURNED;
    }
    r->newer_ns = r->newer != newer ? clock_wall_ns() : r->newer_ns;
    r->newer = newer;
    r->newer_index = index;
    buf_fini(&r->why);
    r->why = text;
}

/* ---- sending ---- */

static void report_put_date(struct json *j, int64_t ns)
{
    struct buf text = BUF_INIT;
    date_format(&text, ns);
    json_key(j, "Since");
    json_str(j, buf_slice(&text));
    buf_fini(&text);
}

static void report_encode(const struct gateway_report *r, struct buf *out)
{
    struct json j = json_to(out);
    json_obj(&j);
    json_put_cstr(&j, "Format", r->format);
    json_put_u64(&j, "Index", r->index);
    if (r->index != 0) {
        report_put_date(&j, r->since_ns);
    }
    if (r->newer != NEWER_NONE) {
        json_key(&j, r->newer == NEWER_REFUSED ? "Refused" : "Waiting");
        json_obj(&j);
        json_put_u64(&j, "Index", r->newer_index);
        report_put_date(&j, r->newer_ns);
        json_key(&j, "Error");
        json_str(&j, buf_slice(&r->why));
        json_obj_end(&j);
    }
    json_obj_end(&j);
}

/* Returns 0 if the report was accepted, and otherwise the seconds until the next attempt. */
static unsigned report_send(const struct gateway_report *r)
{
    enum { AGAIN_S = 30, REFUSED_S = 3600 };
    struct buf *body = cli_buf(r->call);
    report_encode(r, body);
    struct cli_request *q = cli_request(r->call, "PUT", "/v1/routes/gateways/%s", r->name);
    q->body = slice_str(cli_string(body));
    q->any_status = true;
    /* Earlier servers ignore a header, but would reject a new parameter or field. */
    q->client.headers = r->lists_instances
                            ? "X-Rollcall-Each-Index: true\r\nX-Rollcall-Instances: true\r\n"
                            : "X-Rollcall-Each-Index: true\r\n";
    if (!cli_try(q)) {
        return AGAIN_S; /* the next request for the routes reports the error */
    }
    const int status = q->response.status;
    if (status != 200 && status != 404 && status != 409 && status < 500) {
        (void)cli_error("The server rejected the status report of gateway %s: %s%s", r->name,
                        cli_string(&q->response.body),
                        status == 403 ? "; -gateway selects another name" : "");
    }
    return status == 200 ? 0 : status >= 500 || status == 409 ? AGAIN_S : REFUSED_S;
}

unsigned gateway_report_send(struct gateway_report *r)
{
    uint64_t now_ms = clock_mono_ms();
    if (r->index == 0 && r->newer == NEWER_NONE) {
        return REPORT_EACH_S; /* there is nothing to tell */
    }
    if (now_ms >= r->at_ms[r->need]) {
        const size_t mark = cli_mark(r->call);
        const unsigned rest_s = report_send(r);
        cli_release(r->call, mark);
        now_ms = clock_mono_ms();
        r->need = rest_s == 0 ? REPORT_ALIVE : r->need;
        r->at_ms[REPORT_TURNED] = now_ms + rest_s * 1000ull;
        r->at_ms[REPORT_CHANGED] = now_ms + (rest_s == 0 ? REPORT_GAP_S : rest_s) * 1000ull;
        r->at_ms[REPORT_ALIVE] = now_ms + (rest_s == 0 ? REPORT_EACH_S : rest_s) * 1000ull;
    }
    return (unsigned)((r->at_ms[r->need] - now_ms) / 1000) + 1;
}

void gateway_report_denied(struct gateway_report *r, const char *why)
{
    if (r->newer != NEWER_WAITING) {
        gateway_report_keeps(r, NEWER_REFUSED, r->index, why, slice_of(NULL, 0));
        (void)gateway_report_send(r); /* the next denial calls it again */
    }
}
