/* Implements api_render_instances(). The first request renders all instances, and the list of a
 * large service is then cached in blocks. A later request renders only the blocks with a changed
 * instance again.
 *
 * A list has a second part if the instances of other zones follow those of the preferred one. The
 * key of an element is one byte for its part, and then the key of its instance. */
#include "api/http/read/list_cache.h"
#include "api/http/read/read_evaluate.h"
#include "api/json/filter/filter.h"
#include "registry/query/instance_changes.h"

enum {
    BLOCK_INSTANCES = 32, /* an update splits a block only at twice this number */
    /* a shorter list is read again after each change */
    CACHED_INSTANCES_MIN = 128,
    LOOP_COPY_MAX = 2 * ANSWER_LOOP_MAX /* copying is much faster than rendering */
};

static const struct slice no_key = {NULL, 0};
static const char list_parts[] = {0, 1};

static size_t list_count_parts(const struct api_instance_list *source,
                               const struct cached_list *cached)
{
    return cached->decision.share.preferred && source->render_remote != NULL ? 2 : 1;
}

static struct slice list_element_key(char part, struct slice instance, char room[1 + REG_KEY_MAX])
{
    room[0] = part;
    if (instance.len > 0) {
        memmove(room + 1, instance.p, instance.len);
    }
    return slice_of(room, 1 + instance.len);
}

/* Renders the instances from the first key of @range up to, but excluding, the second. An empty key
 * is the end of the part. After every @block_instances, it appends the offset in @out and the next
 * key to @splits. Returns the number of instances that it has read. */
static unsigned list_render_range(struct request *r,
                                  const struct api_instance_list *source,
                                  const struct slice range[2],
                                  unsigned block_instances,
                                  struct buf *out,
                                  struct buf *splits)
{
    struct json j = {out, out->len > 0 && out->p[out->len - 1] != '['};
    struct reg_iter it;
    struct reg_service instance;
    reg_instances_from(r->pub.reader, &it, source->service, slice_from(range[0], 1));
    const char part = range[0].p[0];
    unsigned n = 0;
    for (; buf_ok(out) && reg_instances_next(&it, &instance); n++) {
        char room[1 + REG_KEY_MAX];
        const bool splits_here = n > 0 && n % block_instances == 0;
        const struct slice key =
            splits_here || range[1].len > 0
                ? list_element_key(part, reg_instance_key(&instance, room + 1), room)
                : no_key;
        if (range[1].len > 0 && slice_cmp(key, range[1]) >= 0) {
            break;
        }
        if (splits_here) {
            buf_put_u64(splits, out->len);
            buf_put_bytes(splits, key);
        }
        (part == 0 ? source->render : source->render_remote)(source->arg, &j, &instance);
    }
    reg_iter_end(&it);
    return n;
}

/* Appends the blocks of a rendered range, which starts at @offset in @text. */
static bool list_add_range(struct list_blocks *list,
                           struct slice first_key,
                           const struct buf *text,
                           size_t offset,
                           const struct buf *splits)
{
    struct rd in = rd_of(buf_slice(splits));
    bool ok = buf_ok(text) && buf_ok(splits);
    for (bool more = ok; more && ok;) {
        more = rd_left(&in) > 0;
        const size_t end = more ? (size_t)rd_u64(&in) : text->len;
        offset += offset < end && text->p[offset] == ',' ? 1 : 0;
        const struct slice json = offset < end ? slice_of(text->p + offset, end - offset) : no_key;
        ok = list_blocks_add(list, first_key, json);
        first_key = more ? rd_bytes(&in) : no_key;
        offset = end;
    }
    return ok;
}

/* Returns false if the read is incomplete. Also returns false if ACLs hid a record, because a list
 * does not keep the header that reports it. */
static bool list_is_reusable(const struct request *r)
{
    return !reg_read_cut(r->pub.reader) && !reg_read_hid(r->pub.reader) &&
           (r->filter == NULL || !filter_is_spent(r->filter));
}

/* Marks the blocks with a changed instance. Returns false if the changes are not known, or if they
 * affect the zone decision. */
static bool list_mark_outdated(struct request *r,
                               const struct api_instance_list *source,
                               struct cached_list *cached)
{
    struct buf keys = BUF_INIT;
    const bool known =
        reg_changed_instances(r->pub.reader, source->service, cached->position,
                              cached->list.blocks.len * BLOCK_INSTANCES, &keys) &&
        (source->decide == NULL || source->decide(source->arg, &cached->decision, &keys));
    for (struct rd in = rd_of(buf_slice(&keys)); known && rd_left(&in) > 0;) {
        const struct slice key = rd_bytes(&in);
        for (size_t part = 0; part < list_count_parts(source, cached); part++) {
            char room[1 + REG_KEY_MAX];
            list_blocks_find(&cached->list, list_element_key(list_parts[part], key, room))
                ->outdated = true;
        }
    }
    buf_fini(&keys);
    return known;
}

/* Renders the outdated blocks again. @text_max limits their size. Returns false if the list is
 * incomplete. */
static bool list_update(struct request *r,
                        const struct api_instance_list *source,
                        struct list_blocks *list,
                        size_t text_max)
{
    struct list_blocks updated = {0};
    struct buf text = {.max = text_max};
    struct buf splits = BUF_INIT;
    struct list_block **blocks = list->blocks.items;
    bool ok = true;
    for (size_t i = 0; ok && i < list->blocks.len; i++) {
        if (!blocks[i]->outdated) {
            ok = vector_push(&updated.blocks, &blocks[i]);
            blocks[i] = ok ? NULL : blocks[i];
            continue;
        }
        const struct slice range[2] = {
            blocks[i]->first_key, i + 1 < list->blocks.len ? blocks[i + 1]->first_key : no_key};
        const size_t offset = text.len;
        buf_reset(&splits);
        const unsigned n = list_render_range(r, source, range, 2 * BLOCK_INSTANCES, &text, &splits);
        /* A range without instances becomes part of the previous block of its part. */
        ok = n == 0 && range[0].len > 1
                 ? buf_ok(&text)
                 : list_add_range(&updated, range[0], &text, offset, &splits);
    }
    list_blocks_fini(list);
    *list = updated;
    buf_fini(&text);
    buf_fini(&splits);
    return ok && list_is_reusable(r);
}

/* Renders all instances to @out, with a new zone decision. Returns true if @cached has received
 * them too, which needs @is_kept. */
static bool list_render_all(struct request *r,
                            const struct api_instance_list *source,
                            struct buf *out,
                            struct cached_list *cached,
                            bool is_kept)
{
    struct buf splits = BUF_INIT;
    if (source->decide != NULL) {
        (void)source->decide(source->arg, &cached->decision, NULL); /* all instances follow */
    }
    buf_add_char(out, '[');
    for (size_t part = 0; part < list_count_parts(source, cached); part++) {
        const size_t offset = out->len;
        const struct slice all[2] = {slice_of(&list_parts[part], 1), no_key};
        buf_reset(&splits);
        const unsigned n = list_render_range(r, source, all, BLOCK_INSTANCES, out, &splits);
        is_kept = is_kept && n >= CACHED_INSTANCES_MIN && list_is_reusable(r) &&
                  out->len < list_cache_bytes_max(r->loop->lists) &&
                  list_add_range(&cached->list, all[0], out, offset, &splits);
    }
    buf_add_char(out, ']');
    buf_fini(&splits);
    return is_kept;
}

/* Gives the response its gzip encoding, if its client accepts that. The loop leaves much
 * compression to the thread. */
static void list_compress(struct request *r, struct list_blocks *list, struct buf *out)
{
    struct answer *answer = r->rendering;
    const bool on_loop = r->long_read == NULL;
    if (answer == NULL || !buf_ok(out) || out->len <= ANSWER_GZIP_MIN ||
        !read_wants_gzip(r, r->shared_name)) {
        return;
    }
    if (on_loop && list_blocks_sizes(list).uncompressed > ANSWER_LOOP_MAX) {
        out->failed = true;
        return;
    }
    list_blocks_write_gzip(list, &answer->gzip);
    buf_shrink(&answer->gzip);
    answer->gzip_tried = buf_ok(&answer->gzip);
    if (!answer->gzip_tried) {
        buf_fini(&answer->gzip);
    }
}

void api_render_instances(struct api_req *pub,
                          const struct api_instance_list *source,
                          struct buf *out)
{
    struct request *r = request_of(pub);
    const struct slice key = r->long_read != NULL ? r->long_read->key : r->shared_name;
    struct cached_list cached = {0};
    if (key.len == 0 || reg_change_position(pub->reader) == 0) {
        (void)list_render_all(r, source, out, &cached, false); /* it adds no blocks */
        return;
    }
    bool current =
        list_cache_take(r->loop->lists, key, &cached) && list_mark_outdated(r, source, &cached) &&
        list_update(r, source, &cached.list, MIN(out->max, list_cache_bytes_max(r->loop->lists)));
    if (current) {
        out->max = out->max == ANSWER_LOOP_MAX ? LOOP_COPY_MAX : out->max;
        list_blocks_write(&cached.list, out);
    } else {
        list_blocks_fini(&cached.list);
        current = list_render_all(r, source, out, &cached, true);
    }
    if (!current) {
        list_blocks_fini(&cached.list);
        return;
    }
    list_compress(r, &cached.list, out);
    cached.position = reg_change_position(pub->reader);
    list_cache_put(r->loop->lists, key, &cached);
}
