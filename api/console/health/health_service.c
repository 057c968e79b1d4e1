/* The texts of a service lie one behind another, each behind its length: for an instance its id,
 * and elsewhere its node's name and why it is as it is. Where many fail they mostly say the same,
 * so what the instance before has is stored once. */
#include "api/console/health/health_service.h"

#include <stdlib.h>

#include "base/hash.h"
#include "registry/catalog/service_names.h"

enum { TEXT_SPENT = 256 /* bytes of text for each instance: most of it must be of before */ };

static struct slice picture_text_at(const char *text, uint32_t at)
{
    uint16_t len;
    memcpy(&len, text + at, sizeof len);
    return slice_of(text + at + sizeof len, len);
}

static uint32_t picture_text_behind(const char *text, uint32_t at)
{
    return at + (uint32_t)sizeof(uint16_t) + (uint32_t)picture_text_at(text, at).len;
}

/* Returns where it is. */
static uint32_t picture_add_text(struct buf *b, struct slice s)
{
    const uint32_t at = (uint32_t)b->len;
    const uint16_t len = s.len < UINT16_MAX ? (uint16_t)s.len : UINT16_MAX;
    buf_add(b, &len, sizeof len);
    buf_add(b, s.p, len);
    return at;
}

static size_t service_text_size(const struct health_service *s)
{
    return (size_t)(s->notes.p + s->notes.len - s->text); /* these come last */
}

/* Where the two texts are that instances share. */
static uint32_t place_texts(struct service_maker *m, struct slice node, struct slice why)
{
    const char *text = m->text.p;
    if (m->has_last && buf_ok(&m->text) && slice_eq(picture_text_at(text, m->last), node) &&
        slice_eq(picture_text_at(text, picture_text_behind(text, m->last)), why)) {
        return m->last;
    }
    m->has_last = true;
    m->last = picture_add_text(&m->text, node);
    (void)picture_add_text(&m->text, why); /* right behind it */
    return m->last;
}

void service_maker_look(struct service_maker *m, struct reg_reader *rd, const struct reg_service *s)
{
    struct reg_condition c;
    reg_condition(rd, s, &c);
    const struct health_instance i = {
        .id = health_instance_hash(s->node, s->id),
        .node = health_name_hash(s->node),
        .index = c.index,
        .since_ms = c.since_ms,
        .text = place_texts(m, s->node, c.why),
        .name = picture_add_text(&m->text, s->id),
        .state = (uint8_t)c.state,
        .unchecked = !c.checked,
        .inherited =
            c.why.len > 0 && c.by.service_name.len > 0 && !slice_ieq(c.by.service_name, s->name),
        .recovered = c.state == REG_IS_PASSING && c.checked && c.index > c.by.create_index};
    buf_add(&m->instances, &i, sizeof i);
}

void service_maker_take(struct service_maker *m, const struct health_service *from)
{
    buf_add(&m->text, from->text, service_text_size(from));
    m->last = from->n > 0 ? from->instances[0].text : 0;
    m->has_last = from->n > 0;
}

void service_maker_keep(struct service_maker *m, const struct health_instance *i)
{
    buf_add(&m->instances, i, sizeof *i);
}

struct health_service *service_maker_end(struct service_maker *m,
                                         struct slice key,
                                         const struct reg_service *first)
{
    struct health_service *s = calloc(1, sizeof *s);
    const struct slice none = {NULL, 0};
    struct slice part[4] = {key, first->name, none, none};
    (void)reg_map_get(first->meta, "owner", &part[2]); /* else it stays empty, as does the next */
    (void)reg_map_get(first->meta, "notes", &part[3]);
    uint32_t at = (uint32_t)m->text.len;
    for (int i = 0; i < 4; i++) {
        (void)picture_add_text(&m->text, part[i]); /* they follow each other */
    }
    if (s == NULL || !buf_ok(&m->text) || !buf_ok(&m->instances) || m->text.len > UINT32_MAX) {
        buf_fini(&m->text);
        buf_fini(&m->instances);
        free(s);
        return NULL;
    }
    size_t bytes;
    s->refs = 1;
    s->text = buf_take(&m->text, &bytes);
    s->instances = (struct health_instance *)(void *)buf_take(&m->instances, &bytes);
    s->n = (uint32_t)(bytes / sizeof *s->instances);
    struct slice *const to[4] = {&s->key, &s->name, &s->owner, &s->notes};
    for (int i = 0; i < 4; i++) {
        *to[i] = picture_text_at(s->text, at);
        at = picture_text_behind(s->text, at);
    }
    return s;
}

struct health_service *health_service_new(struct reg_reader *rd, struct slice key, bool *ok)
{
    struct service_maker m = SERVICE_MAKER_INIT;
    struct reg_iter it;
    struct reg_service first;
    struct reg_service s;
    struct health_service *made = NULL;
    reg_instances_keyed(rd, &it, key);
    const bool any = reg_instances_next(&it, &first);
    if (any) {
        service_maker_look(&m, rd, &first);
        while (reg_instances_next(&it, &s)) {
            service_maker_look(&m, rd, &s);
        }
        made = service_maker_end(&m, key, &first);
    }
    reg_iter_end(&it);
    *ok = made != NULL || !any;
    return made;
}

bool health_service_is_spent(const struct health_service *s)
{
    return service_text_size(s) > 4096 + s->n * (size_t)TEXT_SPENT;
}

size_t health_service_size(const struct health_service *s)
{
    return sizeof *s + s->n * sizeof *s->instances + service_text_size(s);
}

void health_service_unref(struct health_service *s)
{
    if (atomic_fetch_sub(&s->refs, 1) == 1) {
        free(s->instances);
        free(s->text);
        free(s);
    }
}

/* ---- looking at it ---- */

static uint64_t hash_folded(uint64_t h, struct slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        h = hash64_step(h, (unsigned char)slice_lower(name.p[i]));
    }
    return h;
}

uint64_t health_name_hash(struct slice name)
{
    return hash64_mix(hash_folded(HASH64_INIT, name));
}

uint64_t health_instance_hash(struct slice node, struct slice id)
{
    return hash64(health_name_hash(node), id);
}

struct slice health_instance_node(const struct health_service *s, const struct health_instance *i)
{
    return picture_text_at(s->text, i->text);
}

struct slice health_instance_reason(const struct health_service *s, const struct health_instance *i)
{
    return picture_text_at(s->text, picture_text_behind(s->text, i->text));
}

struct slice health_instance_id(const struct health_service *s, const struct health_instance *i)
{
    return picture_text_at(s->text, i->name);
}
