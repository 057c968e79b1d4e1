/* Lines that are done end in "; # NAME", so the text of last time is the memory of what names were
 * found to be. */
#include "cli/gateway/gateway_names.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/divisor.h"
#include "base/file_read.h"

static const struct slice head = {"    server ", 11};
static const struct slice mark = {"; # name", 8}; /* at the end of a line */

/* Cut the next line from *@rest, without its end. */
static bool next_line(struct slice *rest, struct slice *line)
{
    if (rest->len == 0) {
        return false;
    }
    const char *end = memchr(rest->p, '\n', rest->len);
    *line = slice_of(rest->p, end == NULL ? rest->len : (size_t)(end - rest->p));
    const size_t used = line->len + (end == NULL ? 0 : 1);
    *rest = slice_of(rest->p + used, rest->len - used);
    return true;
}

static bool ends_with(struct slice s, struct slice end)
{
    return s.len >= end.len && memcmp(s.p + s.len - end.len, end.p, end.len) == 0;
}

/* Of "    server NAME:PORT MORE; # name" the name, and ":PORT MORE". */
static bool split_line(struct slice line, struct slice *name, struct slice *more)
{
    if (!slice_starts(line, head) || !ends_with(line, mark)) {
        return false;
    }
    const char *from = line.p + head.len;
    const char *end = line.p + line.len - mark.len;
    const char *colon = memchr(from, ':', (size_t)(end - from));
    if (colon == NULL) {
        return false;
    }
    *name = slice_of(from, (size_t)(colon - from));
    *more = slice_of(colon, (size_t)(end - colon));
    return true;
}

static struct gateway_name *find_name(struct gateway_name *names, size_t n, struct slice name)
{
    for (size_t i = 0; i < n; i++) {
        if (slice_is(name, names[i].name)) {
            return &names[i];
        }
    }
    return NULL;
}

/* Each name of @text once, up to one more than the limit. NULL without memory. */
static struct gateway_name *collect_names(struct slice text, size_t *n)
{
    struct buf all = BUF_INIT;
    struct slice line;
    struct slice name;
    struct slice more;
    *n = 0;
    while (next_line(&text, &line) && *n <= GATEWAY_NAMES_MAX && buf_ok(&all)) {
        if (split_line(line, &name, &more) && name.len < GATEWAY_NAME_SIZE &&
            find_name((struct gateway_name *)(void *)all.p, *n, name) == NULL) {
            struct gateway_name one = {.known = false};
            memcpy(one.name, name.p, name.len);
            buf_add(&all, &one, sizeof one);
            *n += 1;
        }
    }
    (void)buf_reserve(&all, 1); /* so that none is not NULL */
    if (!buf_ok(&all)) {
        buf_fini(&all);
    }
    return (struct gateway_name *)(void *)all.p;
}

static bool has_address(const struct gateway_name *name, struct slice address)
{
    for (unsigned i = 0; i < name->n; i++) {
        if (slice_is(address, name->addresses[i])) {
            return true;
        }
    }
    return false;
}

/* Take the address of a line that was made here for one of the names that nobody answers for. */
static void recall_line(struct gateway_name *names, size_t n, struct slice line)
{
    const char *behind = line.len == 0 ? NULL : memrchr(line.p, '#', line.len);
    if (behind == NULL || !slice_starts(line, head) || behind + 2 > line.p + line.len) {
        return;
    }
    const struct slice name = slice_of(behind + 2, (size_t)(line.p + line.len - behind - 2));
    struct gateway_name *found = find_name(names, n, name);
    const char *from = line.p + head.len;
    const bool ipv6 = *from == '[';
    from += ipv6 ? 1 : 0;
    const char *end = memchr(from, ipv6 ? ']' : ':', (size_t)(behind - from));
    if (found == NULL || found->known || end == NULL || end - from >= GATEWAY_ADDRESS_SIZE ||
        memmem(end, (size_t)(behind - end), " down;", 6) != NULL) {
        return;
    }
    const struct slice address = slice_of(from, (size_t)(end - from));
    if (found->n < GATEWAY_ADDRESSES_MAX && !has_address(found, address)) {
        memcpy(found->addresses[found->n], address.p, address.len);
        found->addresses[found->n++][address.len] = '\0';
    }
}

/* Returns the least common multiple of the numbers of addresses in the server lines at the start of
 * @text. It is at most 720,720, because a name has at most 16 addresses. */
static uint64_t upstream_scale(struct slice text, struct gateway_name *names, size_t n)
{
    uint64_t scale = 1;
    struct slice line;
    struct slice name;
    struct slice more;
    while (next_line(&text, &line) && slice_starts(line, head)) {
        const struct gateway_name *found =
            split_line(line, &name, &more) ? find_name(names, n, name) : NULL;
        if (found != NULL && found->n > 0) {
            scale *= found->n / greatest_common_divisor(scale, found->n);
        }
    }
    return scale;
}

/* Appends @text, with the number after " weight=" multiplied by @factor. */
static void add_scaled(struct buf *out, struct slice text, uint64_t factor)
{
    static const struct slice key = {" weight=", 8};
    const char *found = memmem(text.p, text.len, key.p, key.len);
    const size_t start = found != NULL ? (size_t)(found - text.p) + key.len : text.len;
    size_t end = start;
    while (end < text.len && text.p[end] >= '0' && text.p[end] <= '9') {
        end++;
    }
    uint64_t weight;
    if (!slice_to_u64(slice_of(text.p + start, end - start), UINT32_MAX, &weight)) {
        buf_add_slice(out, text);
        return;
    }
    buf_add(out, text.p, start);
    buf_printf(out, "%" PRIu64, weight * factor);
    buf_add_slice(out, slice_from(text, end));
}

/* Appends a line for each address of @found. Together they get @scale times the weight in @more. */
static void add_lines(struct buf *out,
                      const struct gateway_name *found,
                      struct slice name,
                      struct slice more,
                      uint64_t scale)
{
    for (unsigned i = 0; found != NULL && i < found->n; i++) {
        const char *address = found->addresses[i];
        const bool ipv6 = strchr(address, ':') != NULL;
        buf_add_slice(out, head);
        buf_printf(out, ipv6 ? "[%s]" : "%s", address);
        add_scaled(out, more, scale / found->n);
        buf_printf(out, "; # %s\n", found->name);
    }
    if (found == NULL || found->n == 0) {
        buf_add_slice(out, head);
        buf_add_str(out, "127.0.0.1:1 down; # ");
        buf_add_slice(out, name);
        buf_add_str(out, " is not found\n");
    }
}

size_t gateway_names_resolve(struct buf *text, struct slice before, gateway_look_up *look_up)
{
    struct buf out = BUF_INIT;
    struct slice rest = buf_slice(text);
    struct slice line;
    struct slice name;
    struct slice more;
    size_t n_collected;
    if (rest.len == 0 || memmem(rest.p, rest.len, mark.p, mark.len) == NULL) {
        return 0;
    }
    struct gateway_name *names = collect_names(rest, &n_collected);
    const size_t n = n_collected < GATEWAY_NAMES_MAX ? n_collected : GATEWAY_NAMES_MAX;
    if (names == NULL) {
        text->failed = true;
        return 0;
    }
    if (n > 0) {
        look_up(names, n);
    }
    while (next_line(&before, &line)) {
        recall_line(names, n, line);
    }
    uint64_t scale = 0; /* of the current upstream; 0 outside its server lines */
    for (struct slice from = rest; next_line(&rest, &line); from = rest) {
        if (!slice_starts(line, head)) {
            scale = 0;
        } else if (scale == 0) {
            scale = upstream_scale(from, names, n);
        }
        if (split_line(line, &name, &more)) {
            add_lines(&out, find_name(names, n, name), name, more, scale);
        } else if (scale > 1) {
            add_scaled(&out, line, scale);
            buf_add_char(&out, '\n');
        } else {
            buf_add_slice(&out, line);
            buf_add_char(&out, '\n');
        }
    }
    out.failed = out.failed || text->failed;
    free(names);
    buf_fini(text);
    *text = out;
    return n_collected;
}

size_t gateway_names_settle(struct buf *text, const char *file)
{
    enum { PREVIOUS_FILE_MAX = 512 * 1024 * 1024 };
    struct buf before = BUF_INIT;
    if (file != NULL) {
        (void)file_read(file, PREVIOUS_FILE_MAX, 0, &before, NULL); /* it may not exist yet */
    }
    const size_t n_names = gateway_names_resolve(text, buf_slice(&before), gateway_look_up_names);
    buf_fini(&before);
    return n_names;
}
