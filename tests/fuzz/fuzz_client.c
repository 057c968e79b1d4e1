/* What librollcall reads from servers: HTTP answers, the same in one piece and in two, and in their
 * bodies instances and keys; traffic splits; then the user's routes. */
#include <assert.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "client/answer.h"
#include "client/balancer.h"
#include "client/route.h"
#include "client/values.h"
#include "registry/command.h"
#include "registry/routes/route_text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Each input is also the header X-Rollcall-Split of this list. */
#define TAGGED_INSTANCES                                   \
    "[{\"Service\":{\"ID\":\"1\",\"Tags\":[\"a\"]}},"      \
    "{\"Service\":{\"ID\":\"1\",\"Tags\":[\"b\"]}},"       \
    "{\"Service\":{\"ID\":\"2\",\"Tags\":[\"b\",\"a\"]}}," \
    "{\"Service\":{\"ID\":\"3\",\"Tags\":[\"c\"]}}]"

/* Returns true if the split in @text lets any instance of @list be picked. */
static bool can_pick(const struct rollcall_instances *list, struct slice text)
{
    const struct traffic_split split = traffic_split_parse(text);
    for (size_t i = 0; i < list->count; i++) {
        const unsigned group = traffic_split_group(&split, list->all[i]->tags);
        if (group == split.n_tags || split.percents[group] > 0) {
            return true;
        }
    }
    return false;
}

static void read_instances(struct slice body, struct slice split)
{
    struct instances *s = instances_decode(body, split);
    if (s == NULL) {
        return;
    }
    const struct rollcall_instances *p = instances_public(s);
    struct balancer *b = balancer_new(body.len, clock_mono_ms);
    const bool is_updated = b != NULL && balancer_update(b, s);
    assert(is_updated);
    for (unsigned i = 0; i < 100; i++) {
        const struct rollcall_instance *one = balancer_pick(b);
        assert((one == NULL) == !can_pick(p, split));
        assert(one == NULL || instances_entry_of(one)->has_share);
        assert(one == NULL || instances_entry_of(one)->list == s);
        rollcall_report_call(one, i % 3 == 0);
        rollcall_release(one);
    }
    balancer_close(b);
    size_t length = 0;
    for (size_t i = 0; i < p->count; i++) {
        for (const char *const *t = p->all[i]->tags; *t != NULL; t++) {
            length += strlen(*t);
        }
        for (const char *const *m = p->all[i]->meta; *m != NULL; m++) {
            length += strlen(*m);
        }
    }
    assert(length <= body.len * 3); /* an escape of two bytes gives one, U+FFFD at most three */
    instances_unref(s);
}

static void read_values(struct slice body)
{
    struct values v;
    if (values_decode(body, &v)) {
        for (size_t i = 0; i < v.count; i++) {
            assert(v.all[i]->data[v.all[i]->size] == '\0');
        }
        values_fini(&v);
    }
}

struct outcome {
    unsigned good, bad;
};

static void count_good(void *arg, const struct reg_route *r)
{
    (void)r;
    ((struct outcome *)arg)->good++;
}

static void count_bad(void *arg, const char *where, const char *text)
{
    (void)where;
    (void)text;
    ((struct outcome *)arg)->bad++;
}

static void compare_routes(struct slice bytes)
{
    struct outcome o = {0, 0};
    const struct route_about about = {.where = "here"};
    const struct route_sink sink = {count_good, count_bad, &o};
    char *line = strndup(bytes.p, bytes.len); /* up to the first NUL */
    assert(line != NULL);
    int rc = route_check(line, NULL);
    if (line[strspn(line, " \t\r\n")] != '{' && line[strspn(line, " \t\r\n")] != '[') { /* JSON */
        (void)route_text(slice_str(line), &about, &sink);
        assert(rc == 0 || o.good == 0 || o.bad > 0);
    }
    free(line);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) {
        return 0;
    }
    struct slice bytes = slice_of((const char *)data + 1, size - 1);
    size_t cut = data[0] * bytes.len / 256;
    struct answer whole;
    struct answer parts;
    answer_init(&whole);
    answer_init(&parts);
    int a = answer_read(&whole, bytes);
    int b = cut > 0 ? answer_read(&parts, slice_of(bytes.p, cut)) : 0;
    b = b == 0 && !parts.http.complete ? answer_read(&parts, slice_from(bytes, cut)) : b;
    assert(a == b && whole.http.complete == parts.http.complete);
    if (whole.http.complete) {
        assert(whole.http.status == parts.http.status && whole.index == parts.index);
        assert(slice_eq(buf_slice(&whole.http.body), buf_slice(&parts.http.body)));
        assert(strcmp(whole.split, parts.split) == 0);
        read_instances(buf_slice(&whole.http.body), slice_str(whole.split));
        read_values(buf_slice(&whole.http.body));
    }
    answer_fini(&whole);
    answer_fini(&parts);
    read_instances(SLICE_LIT(TAGGED_INSTANCES), bytes);
    compare_routes(bytes);
    return 0;
}
