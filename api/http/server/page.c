/* How: the Makefile packs the files (console/pack). Whoever takes no gzip gets them unpacked, and
 * the ETag is that of the plain body. */
#define ZLIB_CONST
#include "api/http/server/page.h"

#include <zlib.h>

#include "api/http/request/etag.h"
#include "api/http/request/tunnel_origin.h"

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

/* Paths of Consul's console stand in notes and alerts: the page finds what they mean behind the #.
 */
static struct answer *page_lead(struct request *r)
{
    const char *ui = tunnel_origin_ui_path(r);
    struct buf *to = api_buf(&r->pub);
    buf_add_str(to, ui);
    if (slice_starts(r->raw_path, slice_str(ui))) {
        buf_add_str(to, "#/");
        buf_add(to, r->raw_path.p + strlen(ui), r->raw_path.len - strlen(ui));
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
    page_unpack(f, &a->body);
    buf_add(&a->gzip, f->gzip, f->gzip_len);
    a->gzip_tried = true;
    etag_add(a);
    return a;
}
