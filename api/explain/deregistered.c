/* The story is read backwards, so an instance that went twice is met at its last time first. */
#include "api/explain/deregistered.h"

#include "api/explain/remedy.h"
#include "api/history/author_name.h"
#include "registry/catalog/condition.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/superseded.h"
#include "registry/history/changelog.h"

enum {
    GONE_CHANGES_MAX = 50000, /* of instances, that are looked at */
    GONE_MAX = 100            /* that are looked at; of later ones nobody needs the number */
};

bool deregistered_has_moved(struct reg_reader *rd,
                            const struct reg_service *s,
                            struct reg_service *other)
{
    return s->origin == REG_ORIGIN_CLUSTER && reg_owned_find(rd, s->id, NULL, other) &&
           !slice_ieq(other->node, s->node) && reg_service_same_place(other, s);
}

const char *const deregistered_cause_texts[] = {
    [DEREGISTERED_BY_OPERATOR] = "deregistered",
    [DEREGISTERED_BY_ITSELF] = "deregistered by the instance itself",
    [DEREGISTERED_AS_CRITICAL] = "deregistered because its check was critical for too long",
    [DEREGISTERED_AS_SUPERSEDED] = "deregistered because its ID was registered at a new address"};

/* Each machine has its own loopback address. */
enum deregistered_cause deregistered_cause(struct reg_reader *rd,
                                           struct reg_changelog *story,
                                           const struct reg_author *by,
                                           const struct reg_service *s)
{
    struct reg_condition c;
    reg_changelog_read_before(story);
    reg_condition(rd, s, &c);
    if (by->address.len + by->accessor.len == 0) {
        if (slice_starts(by->note, SLICE_LIT(REG_SUPERSEDED_NOTE))) {
            return DEREGISTERED_AS_SUPERSEDED;
        }
        return c.state == REG_IS_CRITICAL ? DEREGISTERED_AS_CRITICAL : DEREGISTERED_BY_OPERATOR;
    }
    return author_server(by).len == 0 && reg_same_ip(by->address, s->address)
               ? DEREGISTERED_BY_ITSELF
               : DEREGISTERED_BY_OPERATOR;
}

static bool gone_is_known(const struct deregistered_instance *all,
                          unsigned n,
                          const struct reg_service *s)
{
    for (unsigned i = 0; i < n; i++) {
        if (slice_eq(all[i].id, s->id) && slice_ieq(all[i].node, s->node)) {
            return true;
        }
    }
    return false;
}

static unsigned gone_gather(struct api_req *r,
                            struct slice service,
                            int64_t since_ms,
                            struct deregistered_instance *all)
{
    struct reg_change c;
    struct reg_service other;
    unsigned n = 0;
    struct reg_changelog *story = reg_changelog_backward(r->reader, UINT64_MAX);
    reg_changelog_filter_kinds(story, 1U << REG_KIND_SERVICE);
    for (unsigned i = 0; i < GONE_CHANGES_MAX && n < GONE_MAX; i++) {
        if (!reg_changelog_next(story, &c) || c.ms < since_ms) {
            break;
        }
        const struct reg_service *s = &c.before.service;
        if (c.exists || !slice_ieq(s->name, service) || gone_is_known(all, n, s)) {
            continue;
        }
        reg_changelog_read_after(story); /* names are those of then */
        if (deregistered_has_moved(r->reader, s, &other)) {
            continue;
        }
        const struct slice by = author_name(r, &c.by);
        const bool is_address = slice_eq(by, c.by.address);
        all[n++] = (struct deregistered_instance){
            .id = api_copy(r, s->id),
            .node = api_copy(r, s->node),
            .by = by,
            .server = is_address ? api_copy(r, author_visible_server(r, &c.by)) : slice_of(NULL, 0),
            .ms = c.ms,
            .way = deregistered_cause(r->reader, story, &c.by, s)};
    }
    reg_changelog_end(story);
    return n;
}

void deregistered_find(struct api_req *r,
                       struct slice service,
                       int64_t since_ms,
                       struct deregistered *out)
{
    struct deregistered_instance *all = api_alloc(r, GONE_MAX * sizeof *all);
    struct reg_service back;
    const unsigned n = gone_gather(r, service, since_ms, all);
    *out = (struct deregistered){.n = 0};
    for (unsigned i = 0; i < n; i++) {
        if (reg_service_find(r->reader, all[i].node, all[i].id, &back)) {
            continue;
        }
        if (out->n < DEREGISTERED_SHOWN) {
            out->instances[out->n++] = all[i];
        }
        out->total++;
    }
}

void deregistered_undo_command(const struct deregistered *g, struct slice service, struct buf *out)
{
    bool any = false;
    for (unsigned i = 0; i < g->n; i++) {
        if (g->instances[i].way != DEREGISTERED_BY_OPERATOR) {
            continue;
        }
        if (!any) {
            buf_add_str(out, "rollcall services undo ");
            remedy_word(out, service);
            any = true;
        }
        buf_add_char(out, ' ');
        remedy_word(out, g->instances[i].id);
    }
}

void deregistered_write(const struct deregistered *g, struct json *j)
{
    json_arr(j);
    for (unsigned i = 0; i < g->n; i++) {
        const struct deregistered_instance *one = &g->instances[i];
        json_obj(j);
        json_put_str(j, "ID", one->id);
        json_put_str(j, "Node", one->node);
        json_put_ms(j, "Since", one->ms);
        json_put_str(j, "By", one->by);
        json_put_str(j, "Server", one->server);
        json_put_cstr(j, "Why", deregistered_cause_texts[one->way]);
        json_obj_end(j);
    }
    json_arr_end(j);
}
