/* Two buffers: requests fill one while the thread writes the other. What cannot be written is tried
 * again until it can be, and meanwhile the first buffer fills: only then are lines lost. */
#include "api/http/audit/audit.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/http/request/authorize.h"
#include "api/http/request/request.h"
#include "base/clock.h"
#include "base/date.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/text/json.h"
#include "base/thread.h"

/* Bytes that wait; bytes of a path and of a header, as they are spelled: the log takes lines of 4
 * KiB. */
enum {
    WAITING_MAX = 4 * 1024 * 1024,
    PATH_MAX_SHOWN = 1024,
    REASON_MAX_SHOWN = 512,
    ID_MAX_SHOWN = 128
};

struct audit {
    unsigned metric_lost;
    unsigned metric_failed;
    pthread_mutex_t lock;
    pthread_cond_t more; /* or stop */
    struct buf filling;
    uint64_t seq;
    uint64_t lost;
    bool stop;
    pthread_t thread;
    /* The thread's own. */
    struct audit_options o;
    struct buf writing;
    struct audit_file file;
    uint64_t told; /* of those that were lost */
};

/* ---- lines ---- */

/* @s, cut where it would take more than @max bytes. */
static void put(struct json *j, const char *key, struct slice s, size_t max)
{
    enum { ESCAPE = 6 }; /* bytes that one may take */
    if (s.len == 0) {
        return;
    }
    json_key(j, key);
    struct json again = *j;
    size_t before = j->b->len;
    json_str(j, slice_of(s.p, s.len > max ? max : s.len));
    if (audit_spelled(slice_of(j->b->p + before, j->b->len - before)) > max + 2) {
        j->b->len = before;
        json_str(&again, slice_of(s.p, s.len > max / ESCAPE ? max / ESCAPE : s.len));
    }
}

static void put_address(struct json *j, const struct api_req *r)
{
    unsigned char peer[ACCESS_ADDRESS];
    char text[ACCESS_TEXT];
    if (api_peer(r, peer)) { /* else it was gone before it was let in */
        access_text(peer, text);
        json_put_cstr(j, "address", text);
    }
}

/* Somebody may ask for a token by its secret, where its accessor belongs: that is not told. */
static struct slice path_of(const struct api_req *r)
{
    struct api_loop *loop = request_of(r)->loop;
    struct acl_who *who = NULL;
    const char *slash = r->tail.len == 0 ? NULL : memchr(r->tail.p, '/', r->tail.len);
    struct slice id =
        slice_of(r->tail.p, slash == NULL ? r->tail.len : (size_t)(slash - r->tail.p));
    if (loop->book == NULL || id.len == 0 || strcmp(r->endpoint->pattern, "/v1/acl/token/") != 0 ||
        acl_book_find(loop->book, id, authorize_now_ns(loop), &who) == E_NOTFOUND) {
        return r->path;
    }
    acl_who_unref(who);
    return slice_str(r->endpoint->pattern);
}

static void put_changes(struct json *j, const struct audit_changes *c)
{
    if (c->json != NULL && c->json->len > 0) {
        json_key(j, "changed");
        json_arr(j);
        json_raw(j, buf_slice(c->json));
        json_arr_end(j);
    }
    if (c->unnamed > 0) {
        json_put_u64(j, "changed_more", c->unnamed);
    }
}

/* All but the number. */
static void add_line(struct buf *b, const struct api_req *r, int status, struct slice text)
{
    const struct trace *t = &request_of(r)->trace;
    struct json j = json_to(b);
    char protocol[16];
    (void)snprintf(protocol, sizeof protocol, "HTTP/%u.%u", request_of(r)->major,
                   request_of(r)->minor);
    struct buf when = BUF_INIT;
    date_format(&when, clock_wall_ns());
    j.comma = true;
    put(&j, "time", buf_slice(&when), ID_MAX_SHOWN);
    json_put_cstr(&j, "node", r->server->node);
    put(&j, "agent", r->agent_node, ID_MAX_SHOWN);
    json_put_cstr(&j, "accessor", r->who != NULL ? r->who->accessor : "");
    put_address(&j, r);
    json_put_cstr(&j, "protocol", protocol);
    put(&j, "method", r->method_text, ID_MAX_SHOWN);
    put(&j, "path", path_of(r), PATH_MAX_SHOWN);
    if (t->key != NULL) {
        put(&j, t->key, t->id, ID_MAX_SHOWN);
    }
    put_changes(&j, &request_of(r)->changes);
    if (status != 0) {
        json_put_i64(&j, "status", status);
    } else {
        json_put_bool(&j, "waits", true);
    }
    put(&j, "reason", text, REASON_MAX_SHOWN);
    put(&j, "request_id", api_header(r, "X-Request-Id"), ID_MAX_SHOWN);
    put(&j, "traceparent", api_header(r, "Traceparent"), ID_MAX_SHOWN);
    json_obj_end(&j);
    buf_add_char(b, '\n');
    buf_fini(&when);
}

/* Nothing is changed or revealed but what everybody may know. */
static bool is_of_no_interest(const struct api_req *r)
{
    return r->endpoint == NULL || (r->endpoint->authorize == AUTHORIZE_OPEN &&
                                   r->method == API_GET && (r->endpoint->flags & API_ACL) == 0);
}

void audit_change(struct audit *a, struct api_req *pub, struct slice command)
{
    struct request *r = request_of(pub);
    if (a == NULL || r->trace.key != NULL || pub->tail.len > 0) {
        return; /* the line names it as it is */
    }
    if (r->changes.json == NULL) {
        r->changes.json = api_buf(pub);
    }
    audit_changes_add(&r->changes, command);
}

void audit_request(struct audit *a, const struct api_req *r, int status, struct slice text)
{
    if (a == NULL || is_of_no_interest(r)) {
        return;
    }
    struct buf line = BUF_INIT;
    add_line(&line, r, status, text);
    pthread_mutex_lock(&a->lock);
    size_t before = a->filling.len;
    buf_printf(&a->filling, "{\"seq\":%llu", (unsigned long long)++a->seq);
    buf_add_slice(&a->filling, buf_slice(&line));
    if (!buf_ok(&a->filling) || !buf_ok(&line)) { /* full: this one is lost, the others stay */
        a->filling.failed = false;
        a->filling.len = before;
        a->lost++;
        metrics_count(a->metric_lost, 1);
    }
    if (before == 0) {
        pthread_cond_signal(&a->more);
    }
    pthread_mutex_unlock(&a->lock);
    buf_fini(&line);
}

/* ---- the thread ---- */

/* True: this is the end. Tells of lines that were lost since it was asked last. */
static bool look_up(struct audit *a)
{
    pthread_mutex_lock(&a->lock);
    uint64_t lost = a->lost;
    bool stop = a->stop;
    pthread_mutex_unlock(&a->lock);
    if (lost > a->told) {
        log_error("audit", "Audit log records were dropped: lines=%llu",
                  (unsigned long long)(lost - a->told));
        a->told = lost;
    }
    return stop;
}

/* At the end it goes on as long as some of it is taken. */
static void write_file(struct audit *a)
{
    struct slice lines = buf_slice(&a->writing);
    struct errmsg e = {""};
    bool failing = false;
    bool stop = false;
    size_t left = lines.len;
    int rc;
    while ((rc = audit_file_write(&a->file, &lines, clock_wall_ns(), &e)) != 0) {
        if (rc != E_AGAIN) {
            metrics_count(a->metric_failed, 1);
        }
        if (rc != E_AGAIN && !failing) {
            failing = true;
            log_error("audit", "Cannot write the audit log, retrying: error=\"%s\"", e.text);
        }
        if (stop && lines.len >= left) {
            log_error("audit", "Stopped before the last audit log records were written: bytes=%zu",
                      lines.len);
            return;
        }
        left = lines.len;
        stop = look_up(a);
        audit_file_wait(&a->file, rc);
    }
    if (failing) {
        log_info("audit", "Writing the audit log succeeded again");
    }
}

/* A log line is taken apart at spaces and colons, and knows no character 127: what a client chose
 * must not look like a part of it. */
static void write_log(struct audit *a)
{
    struct slice s = buf_slice(&a->writing);
    struct buf line = BUF_INIT;
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] == ' ' || s.p[i] == 0x7f) {
            buf_add_str(&line, s.p[i] == ' ' ? "\\u0020" : "\\u007f");
        } else if (s.p[i] != '\n') {
            buf_add_char(&line, s.p[i]);
        } else if (line.len > 0) {
            log_info("audit", "%.*s", (int)line.len, line.p);
            buf_reset(&line);
        }
    }
    buf_fini(&line);
}

static void *run(void *arg)
{
    struct audit *a = arg;
    bool stop = false;
    while (!stop) {
        pthread_mutex_lock(&a->lock);
        while (a->filling.len == 0 && !a->stop) {
            pthread_cond_wait(&a->more, &a->lock);
        }
        struct buf full = a->filling;
        a->filling = a->writing;
        a->writing = full;
        stop = a->stop;
        pthread_mutex_unlock(&a->lock);
        if (a->o.path != NULL) {
            write_file(a);
        } else {
            write_log(a);
        }
        (void)look_up(a); /* whether it ends is known */
        buf_reset(&a->writing);
    }
    return NULL;
}

/* ---- its life ---- */

static unsigned declare(const char *name, const char *help)
{
    return metrics_declare(
        &(struct metric_spec){.kind = METRIC_COUNTER, .name = name, .help = help});
}

int audit_open(struct audit **out, const struct audit_options *o, struct errmsg *e)
{
    unsigned lost =
        declare("rollcall.audit.lost", "Audit log records dropped because the queue was full.");
    unsigned failed = declare("rollcall.audit.failed", "Failed writes to the audit log.");
    *out = NULL;
    if (o == NULL) {
        return 0;
    }
    struct audit *a = calloc(1, sizeof *a);
    if (a == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    a->o = *o;
    a->file = (struct audit_file){.o = &a->o, .fd = -1};
    a->filling.max = a->writing.max = WAITING_MAX;
    a->metric_lost = lost;
    a->metric_failed = failed;
    (void)pthread_mutex_init(&a->lock, NULL); /* these fail only for bad attributes */
    (void)pthread_cond_init(&a->more, NULL);
    int rc = o->path != NULL ? audit_file_open(&a->file, clock_wall_ns(), e) : 0;
    if (rc == 0 && !thread_start(&a->thread, "audit", run, a)) {
        rc = err_set(e, E_NOMEM, "cannot start a thread: %s", strerror(errno));
    }
    if (rc != 0) {
        audit_file_close(&a->file);
        free(a);
        return rc;
    }
    *out = a;
    return 0;
}

void audit_close(struct audit *a)
{
    if (a == NULL) {
        return;
    }
    pthread_mutex_lock(&a->lock);
    a->stop = true;
    pthread_cond_signal(&a->more);
    pthread_mutex_unlock(&a->lock);
    (void)pthread_join(a->thread, NULL); /* it is our own, and joinable */
    audit_file_close(&a->file);
    buf_fini(&a->filling);
    buf_fini(&a->writing);
    (void)pthread_mutex_destroy(&a->lock); /* nobody is left to hold it */
    (void)pthread_cond_destroy(&a->more);
    free(a);
}
