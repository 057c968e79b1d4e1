/* How: escapes paths as Go's net/http does, which Consul leaves its redirects to. */
#include "api/http/server/front.h"

#include "api/http/request/tunnel_origin.h"
#include "api/http/server/page.h"
#include "base/encoding.h"

/* ---- redirects ---- */

/* What Go's net/url leaves as it is in a path. */
static bool stays_in_path(char c)
{
    char lower = slice_lower(c);
    return (lower >= 'a' && lower <= 'z') || (c >= '0' && c <= '9') ||
           (c != '\0' && strchr("-_.~$&+,/:;=@%!'()*", c) != NULL);
}

static void front_escape(struct buf *out, struct slice path)
{
    for (size_t i = 0; i < path.len; i++) {
        if (stays_in_path(path.p[i])) {
            buf_add_char(out, path.p[i]);
        } else {
            percent_add(out, path.p[i]);
        }
    }
}

static void add_html(struct buf *out, struct slice text)
{
    static const struct {
        char c;
        const char *entity;
    } rows[] = {{'&', "&amp;"}, {'<', "&lt;"}, {'>', "&gt;"}, {'"', "&#34;"}, {'\'', "&#39;"}};
    for (size_t i = 0; i < text.len; i++) {
        size_t k = 0;
        while (k < sizeof rows / sizeof rows[0] && rows[k].c != text.p[i]) {
            k++;
        }
        if (k < sizeof rows / sizeof rows[0]) {
            buf_add_str(out, rows[k].entity);
        } else {
            buf_add_char(out, text.p[i]);
        }
    }
}

struct answer *front_redirect(struct request *r, int status, struct slice path)
{
    struct buf *to = api_buf(&r->pub);
    front_escape(to, path);
    if (status == 307 && r->raw_query.len > 0) {
        buf_add_char(to, '?');
        buf_add_slice(to, r->raw_query);
    }
    struct answer *a = response_plain(status, NULL);
    a->bare = status == 307; /* net/http sends it before Consul sees the request */
    answer_header(&a->head, "Location", buf_slice(to));
    if (r->pub.method == API_GET || r->pub.method == API_HEAD) {
        answer_header(&a->head, "Content-Type", SLICE_LIT("text/html; charset=utf-8"));
    }
    if (r->pub.method == API_GET) {
        buf_add_str(&a->body, "<a href=\"");
        add_html(&a->body, buf_slice(to));
        buf_add_str(&a->body, "\">");
        buf_add_str(&a->body, http_reason(status));
        buf_add_str(&a->body, "</a>.\n\n");
    }
    return a;
}

/* Returns a redirect to the console at the content path @ui. */
static struct answer *front_redirect_to_ui(struct request *r, int status, const char *ui)
{
    if (!page_is_navigation(r)) {
        return front_redirect(r, status, slice_str(ui));
    }
    struct buf *to = api_buf(&r->pub);
    page_add_parents(to, slice_from(r->raw_path, 1));
    buf_add_str(to, ui + 1);
    return front_redirect(r, status, buf_slice(to));
}

struct answer *front_response(struct request *r)
{
    const char *ui = tunnel_origin_ui_path(r);
    struct slice path = r->pub.path;
    if (slice_is(path, "/")) {
        return ui != NULL ? front_redirect_to_ui(r, 301, ui)
                          : response_plain(200,
                                           "Consul Agent: UI disabled. To enable, set "
                                           "ui_config.enabled=true in the agent configuration and "
                                           "restart.");
    }
    if (ui == NULL) {
        return slice_is(path, "/ui") || slice_starts(path, SLICE_LIT("/ui/"))
                   ? response_plain(404,
                                    "The web console is disabled. To enable it, set "
                                    "ui_config.enabled to true and restart the server.\n")
                   : NULL;
    }
    if (slice_eq(path, slice_of(ui, strlen(ui) - 1))) {
        return front_redirect_to_ui(r, 307, ui);
    }
    return slice_starts(path, slice_str(ui)) ? page_answer(r, slice_from(path, strlen(ui))) : NULL;
}
