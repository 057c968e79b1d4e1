/* How: the Makefile packs the files (console/pack). Whoever takes no gzip gets them unpacked, and
 * the ETag is that of the plain body. */
#define ZLIB_CONST
#include "api/http/server/page.h"

#include <zlib.h>

#include "api/http/request/etag.h"
#include "api/http/request/tunnel_origin.h"
#include "base/text/json.h"

/* Only the page's own files may run and be shown, it asks only its own server, no other page may
 * hold it in a frame, and no text becomes markup but by its own templates. */
#define PAGE_POLICY                                                                             \
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src "     \
    "'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; trusted-types view; " \
    "require-trusted-types-for 'script'"

static const struct page_file {
    const char *name;
    size_t len;
    const unsigned char *gzip;
    size_t gzip_len;
} files[] = {
#include "console.inc"
};

static const struct page_file *page_find(struct slice name)
{
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (slice_is(name, files[i].name)) {
            return &files[i];
        }
    }
    return NULL;
}

static const char *page_type(const char *name)
{
    const char *end = strrchr(name, '.');
    return strcmp(end, ".js") == 0    ? "text/javascript; charset=utf-8"
           : strcmp(end, ".css") == 0 ? "text/css; charset=utf-8"
           : strcmp(end, ".svg") == 0 ? "image/svg+xml"
                                      : "text/html; charset=utf-8";
}

/* Append what @f is without gzip. */
static void page_unpack(const struct page_file *f, struct buf *out)
{
    z_stream z = {0};
    char *to = buf_reserve(out, f->len);
    if (to == NULL || inflateInit2(&z, 15 + 16) != Z_OK) {
        out->failed = true;
        return;
    }
    z.next_in = f->gzip;
    z.avail_in = (uInt)f->gzip_len;
    z.next_out = (Bytef *)to;
    z.avail_out = (uInt)f->len;
    if (inflate(&z, Z_FINISH) == Z_STREAM_END) {
        out->len += f->len;
    } else {
        out->failed = true;
    }
    (void)inflateEnd(&z);
}

bool page_is_navigation(const struct request *r)
{
    return slice_starts(api_header(&r->pub, "Accept"), SLICE_LIT("text/html"));
}

void page_add_parents(struct buf *out, struct slice path)
{
    buf_add_str(out, "./");
    for (size_t i = 0; i < path.len; i++) {
        buf_add_str(out, path.p[i] == '/' ? "../" : "");
    }
}

/* Appends the module console/ui_path.js for the content path @ui. */
static void page_add_ui_path(struct buf *out, const char *ui)
{
    buf_add_str(out, "export const UI_PATH = ");
    struct json j = json_to(out);
    json_str(&j, slice_str(ui));
    buf_add_str(out, ";\n");
}

/* Paths of Consul's console stand in notes and alerts: the page finds what they mean behind the #.
 */
static struct answer *page_lead(struct request *r)
{
    const char *ui = tunnel_origin_ui_path(r);
    struct buf *to = api_buf(&r->pub);
    const bool is_below = slice_starts(r->raw_path, slice_str(ui));
    const struct slice link = slice_from(r->raw_path, is_below ? strlen(ui) : 0);
    if (is_below && page_is_navigation(r)) {
        page_add_parents(to, link);
    } else {
        buf_add_str(to, ui);
    }
    if (is_below) {
        buf_add_str(to, "#/");
        buf_add_slice(to, link);
        buf_add_str(to, r->raw_query.len > 0 ? "?" : "");
        buf_add_slice(to, r->raw_query);
    }
    struct answer *a = response_plain(307, NULL);
    answer_header(&a->head, "Location", buf_slice(to));
    return a;
}

struct answer *page_answer(struct request *r, struct slice name)
{
    const struct page_file *f = page_find(name.len == 0 ? SLICE_LIT("index.html") : name);
    if (f == NULL) {
        return page_lead(r);
    }
    struct answer *a = response_plain(200, NULL);
    answer_header(&a->head, "Content-Type", slice_str(page_type(f->name)));
    answer_header(&a->head, "Cache-Control", SLICE_LIT("no-cache"));
    answer_header(&a->head, "Content-Security-Policy", SLICE_LIT(PAGE_POLICY));
    answer_header(&a->head, "Cross-Origin-Resource-Policy", SLICE_LIT("same-origin"));
    answer_header(&a->head, "Referrer-Policy", SLICE_LIT("no-referrer"));
    answer_header(&a->head, "Vary", SLICE_LIT("Accept-Encoding"));
    answer_header(&a->head, "X-Content-Type-Options", SLICE_LIT("nosniff"));
    const char *ui = tunnel_origin_ui_path(r);
    if (slice_is(name, "ui_path.js") && strcmp(ui, "/ui/") != 0) {
        page_add_ui_path(&a->body, ui);
    } else {
        page_unpack(f, &a->body);
        buf_add(&a->gzip, f->gzip, f->gzip_len);
    }
    a->gzip_tried = true;
    etag_add(a);
    return a;
}
