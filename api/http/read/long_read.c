/* Long reads are served round-robin, one for each client and round. A client with many waits for
 * its own, not for others'. A round admits no one once it has begun, so it ends.
 *
 * While the thread evaluates a read, its group notes whether anything has changed. If not, the
 * answer is kept for the next clients that ask. */
#include "api/http/read/long_read.h"

#include <string.h>

#include "api/http/read/blocking.h"

enum { WAITING_MAX = 1024 }; /* reads; the last of them would wait for minutes */

static const char too_many[] = "Too many large reads are in progress; try again";

static void long_read_start_next(struct api_loop *a);
static void long_read_finish(struct api_loop *a, struct long_read *s);

static void long_read_refuse(struct api_loop *a, struct long_read *s)
{
    s->result.answer = response_text(503, too_many);
    buf_add_str(&s->result.answer->head, "Retry-After: 1\r\n");
    s->result.res = (struct api_resource){.status = 503};
    long_read_finish(a, s);
}

/* An IPv6 network (/64) is one client, as in clients.h. */
static bool is_same_client(const unsigned char *x, const unsigned char *y)
{
    bool whole = access_is_v4(x) || access_is_v4(y);
    return memcmp(x, y, whole ? ACCESS_ADDRESS : ACCESS_ADDRESS / 2) == 0;
}

/* Put @s behind all whose round is not later. */
static void long_read_queue(struct api_loop *a, struct long_read *s)
{
    const unsigned char *client = s->request->client;
    struct list *behind = a->long_reads.prev;
    s->round = a->long_read_round + 1;
    for (struct list *l = a->long_reads.next; l != &a->long_reads; l = l->next) {
        const struct long_read *other = container_of(l, struct long_read, link);
        s->round = is_same_client(client, other->request->client) ? other->round + 1 : s->round;
    }
    while (behind != &a->long_reads &&
           container_of(behind, struct long_read, link)->round > s->round) {
        behind = behind->prev;
    }
    list_push(behind->next, &s->link);
}

static void long_read_enter(struct api_loop *a, struct long_read *s)
{
    if (a->n_long_reads == WAITING_MAX) {
        long_read_refuse(a, s);
        return;
    }
    a->n_long_reads++;
    long_read_queue(a, s);
    long_read_start_next(a);
}

static struct long_read *long_read_new(struct request *r,
                                       struct slice key,
                                       const struct read_aim *aim,
                                       const struct wait_type *type)
{
    struct api_loop *a = r->loop;
    const struct loop_moment *now = loop_moment(a);
    struct long_read *s = api_alloc(&r->pub, sizeof *s);
    *s = (struct long_read){.context = {.known_leader = now->known_leader,
                                        .last_contact_ms = now->last_contact_ms,
                                        .wants_gzip = read_wants_gzip(r, key),
                                        .key = key},
                            .request = r,
                            .aim = *aim};
    rng_seed(&s->context.rng, rng_next(&a->rng));
    list_init(&s->link);
    list_init(&s->same);
    request_wait(r, type);
    r->long_read = &s->context;
    r->memo = api_memo_ref(a->memo);
    return s;
}

void long_read_begin(struct request *r,
                     struct slice key,
                     struct group *g,
                     const struct read_aim *aim,
                     const struct wait_type *type)
{
    struct long_read *s = long_read_new(r, key, aim, type);
    group_pin(g);
    s->result.group = g;
    s->touches = group_touches(g);
    long_read_enter(r->loop, s);
}

static void long_read_resume(struct request *r, const struct long_read_result *result)
{
    r->long_read = NULL;
    r->op.read = result;
    request_resume(r, 0);
}

static void on_rendered(struct request *r, int status)
{
    (void)status;
    request_respond(r, answer_ref(r->op.read->answer));
}

void long_read_render(struct request *r, api_render_fn render, const struct wait_type *type)
{
    const struct read_aim aim = {.above = 0};
    struct answer *answer = read_render(r, render);
    if (answer != NULL) {
        request_wait(r, type);
        long_read_resume(r, &(struct long_read_result){.answer = answer});
        answer_unref(answer);
        return;
    }
    struct long_read *s = long_read_new(r, slice_of(NULL, 0), &aim, type);
    s->render = render;
    long_read_enter(r->loop, s);
}

void api_reply_render(struct api_req *r, api_render_fn render)
{
    static const struct wait_type type = {.resume = on_rendered};
    long_read_render(request_of(r), render, &type);
}

bool long_read_join(struct request *r,
                    struct slice key,
                    const struct read_aim *aim,
                    const struct wait_type *type)
{
    struct api_loop *a = r->loop;
    for (struct list *l = a->long_reads.next; l != &a->long_reads; l = l->next) {
        struct long_read *s = container_of(l, struct long_read, link);
        if (s->request->wait.type == type && s->aim.above == aim->above &&
            slice_eq(s->context.key, key)) {
            s->context.wants_gzip = s->context.wants_gzip || read_wants_gzip(r, key);
            list_push(&s->same, &long_read_new(r, key, aim, type)->link);
            return true;
        }
    }
    return false;
}

/* On the thread. */
static void long_read_evaluate(void *arg)
{
    struct long_read *s = arg;
    struct request *r = s->request;
    struct reg_reader *reader;
    if (reg_reader_open(r->loop->server->store, NULL, NULL, &reader) != 0) {
        s->result.answer = response_text(503, too_many);
        s->result.res = (struct api_resource){.status = 503};
        return;
    }
    r->pub.reader = reader;
    s->result.answer = s->render != NULL ? read_render(r, s->render)
                                         : read_evaluate_on_thread(r, &s->aim, &s->result.res);
    reg_reader_close(reader);
}

static void long_read_finish(struct api_loop *a, struct long_read *s)
{
    struct long_read_result result = s->result; /* @s is freed with its request, which goes last */
    loop_sync(a);
    result.touched = result.group == NULL || group_touches(result.group) != s->touches;
    if (result.answer != NULL && !result.touched) {
        read_keep(s->request, s->context.key, result.answer, &result.res);
    }
    struct list *l;
    while ((l = list_pop(&s->same)) != NULL) {
        long_read_resume(container_of(l, struct long_read, link)->request, &result);
    }
    long_read_resume(s->request, &result);
    answer_unref(result.answer);
    if (result.group != NULL) {
        group_unpin(result.group);
    }
}

static void on_looked(struct reg_reply *reply)
{
    struct long_read *s = container_of(reply, struct long_read, work.reply);
    struct api_loop *a = s->request->loop;
    work_end(&s->work);
    s->request->pub.reader = a->reader;
    a->long_read_at_work = false;
    long_read_start_next(a);
    long_read_finish(a, s);
}

/* Begin with the first that waits, if the thread is free. */
static void long_read_start_next(struct api_loop *a)
{
    while (!a->long_read_at_work && !list_empty(&a->long_reads)) {
        struct long_read *s = container_of(list_pop(&a->long_reads), struct long_read, link);
        a->n_long_reads--;
        a->long_read_round = s->round;
        s->work = (struct work){
            .reply = {.to = a->replies, .done = on_looked}, .run = long_read_evaluate, .arg = s};
        a->long_read_at_work = !a->stopping && work_begin(&s->work);
        if (!a->long_read_at_work) {
            long_read_refuse(a, s);
        }
    }
}
