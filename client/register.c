/*              registered                    time to beat: still there
 *     ABSENT ──────────────► PRESENT ──────────────────────────────► PRESENT
 *        ▲                      │ the registry does not know it
 *        └──────────────────────┘
 *     any ── a later registration has the ID ──► STANDBY ── it is gone or has expired ──► ABSENT
 *     any ── rollcall_deregister() ──► LEAVING ── the registry does not have it any more ──► gone
 *
 * All goes through one task, one request after the other, so nothing overtakes the last one. A
 * service without a TTL is looked up instead of beaten, as only that shows that the registry has
 * lost it.
 *
 * Each write, except the first registration, follows a read of the instance's owner
 * (client/ownership.h). The pair is not atomic, so a predecessor can still overwrite or remove a
 * registration that arrives between the two. A new registration is therefore read again after a
 * second. */
#include <arpa/inet.h>
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/list.h"
#include "base/thread.h"
#include "base/utf8.h"
#include "client/call.h"
#include "client/fail.h"
#include "client/register_private.h"

static struct rollcall_registration *registration_of(struct task *t)
{
    return container_of(t, struct rollcall_registration, task);
}

static uint32_t beat_ms(const struct rollcall_registration *r)
{
    return r->service.ttl_ms != 0 ? r->service.ttl_ms / 3 : LOOK_MS;
}

void registration_source_address(const struct server *to, char out[INET6_ADDRSTRLEN])
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } own;
    socklen_t n = sizeof own;
    out[0] = '\0';
    int fd = socket(to->address.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, &to->address.any, to->address_len) == 0 &&
        getsockname(fd, &own.any, &n) == 0) {
        bool v6 = own.any.sa_family == AF_INET6;
        bool local = v6 ? IN6_IS_ADDR_LOOPBACK(&own.v6.sin6_addr)
                        : ntohl(own.v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
        const void *address = v6 ? (const void *)&own.v6.sin6_addr : &own.v4.sin_addr;
        if (!local && inet_ntop(own.any.sa_family, address, out, INET6_ADDRSTRLEN) == NULL) {
            out[0] = '\0';
        }
    }
    if (fd >= 0) {
        (void)close(fd); /* nothing was sent */
    }
}

/* ---- the task ---- */

/* Returns how long one server may take. Two thirds of the TTL remain when a heartbeat is due, which
 * must cover three servers that hang. If all servers have failed, they may only be slow. */
static uint32_t beat_limit_ms(const struct rollcall_registration *r)
{
    const unsigned servers = servers_count(&r->task.loop->servers);
    const uint32_t limit_ms =
        servers > 1 && r->task.failures < servers ? beat_ms(r) / 2 : beat_ms(r);
    return limit_ms < REQUEST_TRY_MS ? limit_ms : REQUEST_TRY_MS;
}

/* Only a standby needs the checks. Reading them costs the server more. */
static void ask_for_owner(const struct rollcall_registration *r, struct request *out)
{
    const bool needs_checks = r->state == STANDBY && r->service.ttl_ms != 0;
    request_init(out, "GET", needs_checks ? "/v1/agent/health/service/id/" : "/v1/agent/service/",
                 r->service.id);
    if (r->state == PRESENT) {
        out->limit_ms = beat_limit_ms(r);
    }
}

static void ask_to_beat(struct rollcall_registration *r, struct request *out)
{
    r->has_new_report = false;
    r->next_beat_ms = 0;
    request_init(out, "PUT", "/v1/agent/check/update/", r->service.ttl_check);
    out->limit_ms = beat_limit_ms(r);
    json_t *body = json_pack("{s:s, s:s}", "Status", r->status, "Output", r->note);
    char *text = json_dumps(body, JSON_COMPACT);
    buf_add_str(&out->body, text != NULL ? text : "");
    out->body.failed = text == NULL || out->body.failed;
    free(text);
    json_decref(body);
}

void registration_find_address(struct rollcall_registration *r, const struct server *to)
{
    if (r->own[0] == '\0') {
        registration_source_address(to, r->own);
    }
}

void registration_begin_request(struct rollcall_registration *r, uint64_t now_ms)
{
    r->request_time_ms = now_ms;
    /* A kept connection was closed. Another read would put the write on such a connection again. */
    const bool repeats_write = r->task.fresh && r->asked == r->state && !r->reads_owner;
    r->asked = r->state;
    r->reads_owner = !r->may_write && !repeats_write &&
                     (r->state != ABSENT || r->was_registered || r->reads_first);
    r->may_write = false;
    r->renews_token = r->renews_token && r->state == PRESENT && !r->reads_owner;
    r->registers = r->state == ABSENT && !r->reads_owner;
    r->sent_token_version = credentials_token_version(r->task.loop->credentials);
}

/* Returns @to, or a server on another host if @to would bind the instance to its node. */
static uint64_t choose_server(struct rollcall_registration *r, const struct server *to)
{
    struct servers *servers = &r->task.loop->servers;
    struct ip host;
    if (servers_count(servers) < 3) {
        return to->id;
    }
    registration_find_address(r, to);
    if (!ip_parse(slice_str(r->service.address != NULL ? r->service.address : r->own), &host)) {
        host = (struct ip){.len = 0};
    }
    return servers_skip_host(servers, to->id, host);
}

static bool ask(struct task *t, const struct server *to, struct request *out, uint64_t now_ms)
{
    struct rollcall_registration *r = registration_of(t);
    const uint64_t server = choose_server(r, to);
    if (server != to->id) {
        t->next_server = server;
        t->due_ms = now_ms;
        return false;
    }
    registration_begin_request(r, now_ms);
    if (r->reads_owner) {
        ask_for_owner(r, out);
    } else if (r->state == ABSENT || r->renews_token) {
        registration_find_address(r, to);
        request_init(out, "PUT", "/v1/agent/service/register", NULL);
        if (!r->renews_token) { /* in Consul, this parameter ends maintenance */
            request_param(out, "replace-existing-checks", "true");
        }
        service_write(&r->service, r->own, r->status, &out->body);
        if (r->renews_token) { /* a heartbeat may be waiting */
            out->limit_ms = beat_limit_ms(r);
        }
    } else if (r->state == PRESENT) {
        ask_to_beat(r, out);
    } else {
        assert(r->state == LEAVING);
        request_init(out, "PUT", "/v1/agent/service/deregister/", r->service.id);
    }
    return true;
}

/* "Unknown check", "unknown service ID", "does not have associated TTL": by status or, in older
 * versions of Consul, with 500 and these words only. */
bool registration_is_unknown(const struct answer *a)
{
    struct slice text = buf_slice(&a->http.body);
    return a->http.status == 404 || (a->http.status == 500 && text.len > 0 &&
                                     (memmem(text.p, text.len, "nknown ", 7) != NULL ||
                                      memmem(text.p, text.len, "associated TTL", 14) != NULL));
}

void registration_set_refused(struct rollcall_registration *r, const struct answer *a)
{
    bool first = !r->refused;
    r->refused = true;
    (void)refused(a, &r->trouble);
    if (first) {
        loop_log(r->task.loop, "the agent rejected the registration of %s: %s%s", r->service.id,
                 r->trouble.text, a->http.status == 403 ? r->denial_hint : "");
    }
}

/* Logs the warnings of the library and of the server about an accepted registration. */
static void log_warnings(const struct rollcall_registration *r, const struct answer *a)
{
    const struct service *s = &r->service;
    for (size_t at = 0; at < s->warnings.len; at += strlen(s->warnings.p + at) + 1) {
        loop_log(r->task.loop, "%s: %s", s->id, s->warnings.p + at);
    }
    if (a->warnings[0] != '\0') {
        loop_log(r->task.loop, "%s: %s", s->id, a->warnings);
    }
    if (a->route_errors[0] != '\0') {
        loop_log(r->task.loop, "%s: these routes are invalid: %s", s->id, a->route_errors);
    }
}

/* Sends the write of the current state next. */
static void allow_write(struct rollcall_registration *r, uint64_t now_ms)
{
    r->may_write = true;
    r->task.is_preparing = true;
    r->task.due_ms = now_ms;
}

static void register_again(struct rollcall_registration *r, const char *reason, uint64_t now_ms)
{
    r->state = ABSENT;
    if (r->first_beat) { /* the pause prevents a busy loop if no registration lasts */
        r->task.due_ms = now_ms + MIN(beat_ms(r), (uint32_t)RETRY_MAX_MS);
    } else {
        allow_write(r, now_ms);
    }
    loop_log(r->task.loop, "%s %s, registering it again", r->service.id, reason);
}

static void on_owner_while_present(struct rollcall_registration *r,
                                   const struct answer *a,
                                   uint64_t now_ms)
{
    if (a->http.status == 200 && now_ms >= r->next_renewal_ms &&
        r->token_version != credentials_token_version(r->task.loop->credentials)) {
        /* A client agent stores the token, and needs it when it restores the instance. */
        r->renews_token = true;
        r->next_renewal_ms = now_ms + REFUSED_MS;
        allow_write(r, now_ms);
    } else if (r->service.ttl_ms != 0) {
        if (a->http.status == 200 && now_ms < r->next_beat_ms && !r->has_new_report) {
            r->task.due_ms = r->next_beat_ms;
            r->next_beat_ms = 0;
        } else {
            allow_write(r, now_ms); /* the heartbeat also shows whether the instance exists */
        }
    } else if (registration_is_unknown(a)) {
        register_again(r, "is missing from the registry", now_ms);
    } else if (a->http.status != 200) {
        r->task.due_ms = now_ms + REFUSED_MS;
        registration_set_refused(r, a);
    } else {
        r->task.due_ms = now_ms + LOOK_MS;
        r->refused = false;
    }
}

static void on_owner(struct rollcall_registration *r,
                     const struct answer *a,
                     enum ownership owner,
                     uint64_t now_ms)
{
    struct task *t = &r->task;
    if (r->state == LEAVING) {
        if (owner == OWNERSHIP_OWN || owner == OWNERSHIP_UNKNOWN) {
            allow_write(r, now_ms);
        } else {
            t->closing = true;
            loop_log(t->loop, "%s stays registered for another process", r->service.id);
        }
    } else if (owner == OWNERSHIP_LATER || owner == OWNERSHIP_EXPIRED) {
        const bool was_standby = r->state == STANDBY;
        r->state = STANDBY;
        r->refused = r->first_beat = false;
        t->due_ms = now_ms + OWNER_POLL_MS;
        if (owner == OWNERSHIP_EXPIRED) {
            register_again(r, "gets no heartbeats from the newer process", now_ms);
        } else if (!was_standby) {
            loop_log(t->loop, "a newer process has registered %s, pausing its updates here",
                     r->service.id);
        }
    } else if (r->state == ABSENT) {
        allow_write(r, now_ms);
    } else if (r->state == STANDBY) {
        register_again(r, "is no longer registered by the newer process", now_ms);
    } else if (owner == OWNERSHIP_EARLIER) {
        register_again(r, "was overwritten by an older process", now_ms);
    } else {
        on_owner_while_present(r, a, now_ms);
    }
}

static void on_accepted_write(struct rollcall_registration *r,
                              const struct answer *a,
                              uint64_t now_ms)
{
    struct task *t = &r->task;
    const bool news = r->state == ABSENT;
    const bool is_recent = news || r->first_beat;
    r->state = PRESENT;
    r->was_registered = true;
    r->ttl_until_ms = r->request_time_ms + r->service.ttl_ms;
    r->refused = false;
    r->first_beat = news && r->service.ttl_ms != 0;
    r->next_beat_ms = now_ms + beat_ms(r);
    t->due_ms = is_recent ? MIN(r->next_beat_ms, now_ms + OWNER_POLL_MS) : r->next_beat_ms;
    if (r->first_beat) { /* a check that already existed has kept its previous status */
        r->may_write = true;
        t->due_ms = now_ms;
    }
    if (news) {
        r->token_version = r->sent_token_version;
        loop_log(t->loop, "registered %s", r->service.id);
        log_warnings(r, a);
    }
}

/* Whatever the result, the instance stays present, and its heartbeats continue. */
static void on_renewal(struct rollcall_registration *r, const struct answer *a, uint64_t now_ms)
{
    r->renews_token = false;
    r->task.due_ms = now_ms;
    if (a->http.status == 200) {
        r->token_version = r->sent_token_version;
        loop_log(r->task.loop, "registered %s with the new token", r->service.id);
    } else if (r->refused_token_version != r->sent_token_version) {
        struct rollcall_error error;
        (void)refused(a, &error);
        r->refused_token_version = r->sent_token_version;
        loop_log(r->task.loop, "cannot register %s with the new token, will retry: %s",
                 r->service.id, error.text);
    }
}

bool registration_answered(struct task *t, const struct answer *a, uint64_t now_ms)
{
    struct rollcall_registration *r = registration_of(t);
    if (r->renews_token) {
        on_renewal(r, a, now_ms);
        return true;
    }
    const bool unknown = registration_is_unknown(a);
    /* A registration without a stamp has replaced this one, as after a rollback of the library. A
     * present process keeps sending heartbeats, because it may also be an operator's change. */
    const bool yields = r->service.has_stamp && (r->asked == STANDBY || r->asked == LEAVING);
    const enum ownership owner = r->reads_owner
                                     ? ownership_of(a, r->stamp, yields, r->service.ttl_check)
                                     : OWNERSHIP_UNKNOWN;
    /* A server that limits or fails reads may still accept the heartbeat or deregistration. */
    const bool writes_anyway =
        r->reads_owner && ((r->asked == PRESENT && r->service.ttl_ms != 0) ||
                           (r->asked == LEAVING && t->failures >= OWNER_READS_MAX));
    if (answer_is_trouble(a) && !unknown && owner == OWNERSHIP_UNKNOWN && !writes_anyway) {
        return false;
    }
    if (r->asked != r->state) { /* it is draining or leaving since */
        if (r->registers && a->http.status == 200) {
            const enum state state = r->state;
            r->state = ABSENT;
            on_accepted_write(r, a, now_ms);
            r->state = state == LEAVING ? LEAVING : r->state;
            r->may_write = false;
        }
        t->due_ms = now_ms;
    } else if (r->reads_owner) {
        on_owner(r, a, owner, now_ms);
    } else if (r->state == LEAVING) {
        t->closing = true;
        if (a->http.status != 200 && !unknown) {
            registration_set_refused(r, a);
        }
    } else if (unknown && r->state == PRESENT) {
        register_again(r, "is missing from the registry", now_ms);
    } else if (a->http.status != 200) {
        /* A new token may arrive before the TTL expires. */
        t->due_ms = now_ms + (now_ms < r->ttl_until_ms ? RETRY_MAX_MS : REFUSED_MS);
        registration_set_refused(r, a);
    } else {
        on_accepted_write(r, a, now_ms);
    }
    (void)pthread_cond_broadcast(&t->loop->changed);
    return true;
}

void registration_failed(struct task *t, int code, const char *why, uint64_t now_ms)
{
    struct rollcall_registration *r = registration_of(t);
    (void)code;
    (void)fail(&r->trouble, 0, "%s", why);
    r->renews_token = false;
    /* A delayed heartbeat could make the instance critical, so it does not wait for a read. */
    r->may_write = r->state == PRESENT && r->service.ttl_ms != 0;
    if (r->state == LEAVING && now_ms >= t->close_by_ms) {
        t->closing = true;
        loop_log(t->loop, "%s could not be deregistered: %s", r->service.id, why);
    }
    uint64_t latest = now_ms + beat_ms(r);
    if ((now_ms < r->ttl_until_ms || r->state == LEAVING) && latest > now_ms + RETRY_MAX_MS) {
        latest = now_ms + RETRY_MAX_MS; /* do not back off while a request can still be in time */
    }
    t->due_ms = t->due_ms < latest ? t->due_ms : latest;
}

void registration_leave(struct rollcall_registration *r)
{
    r->state = LEAVING;
    r->may_write = false;
    r->task.close_by_ms = client_until(r->client);
    task_poke(&r->task);
}

/* It does not wait, so that all services of a client share the time of rollcall_free(). */
void registration_end(struct task *t)
{
    struct loop *l = t->loop;
    (void)pthread_mutex_lock(&l->lock);
    registration_leave(registration_of(t));
    (void)pthread_mutex_unlock(&l->lock);
}

static void let_go(struct task *t)
{
    struct rollcall_registration *r = registration_of(t);
    service_fini(&r->service);
    free(r);
}

/* ---- the interface ---- */

int rollcall_register(struct rollcall *c,
                      const struct rollcall_service *s,
                      struct rollcall_registration **out,
                      struct rollcall_error *e)
{
    static const struct task_kind kind = {ask, registration_answered, registration_failed,
                                          registration_end, let_go};
    int rc = loop_usable(&c->loop, false, e);
    if (rc != 0) {
        return rc;
    }
    struct rollcall_registration *r = calloc(1, sizeof *r);
    if (r == NULL) {
        return fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    r->task.kind = &kind;
    r->client = c;
    r->status = "passing";
    (void)fail(&r->trouble, 0, "no server has responded yet");
    ownership_new_stamp(r->stamp);
    rc = service_init(&r->service, s, e);
    rc = rc == 0 ? service_add_stamp(&r->service, r->stamp, e) : rc;
    rc = rc == 0 ? task_start(&c->loop, &r->task, e) : rc;
    if (rc != 0) {
        let_go(&r->task);
        return rc;
    }
    if (out != NULL) {
        *out = r;
    }
    return 0;
}

int rollcall_registered(struct rollcall_registration *r, uint32_t wait_ms, struct rollcall_error *e)
{
    struct loop *l = r->task.loop;
    int rc = loop_usable(l, wait_ms > 0, e);
    if (rc != 0) {
        return rc;
    }
    uint64_t until = clock_mono_ms() + wait_ms;
    (void)pthread_mutex_lock(&l->lock);
    while (r->state == ABSENT && !r->refused && thread_wait(&l->changed, &l->lock, until)) {
    }
    if (r->state == ABSENT || r->refused) {
        rc = fail(e, r->refused ? ROLLCALL_EREFUSED : ROLLCALL_ETIMEOUT, "%s", r->trouble.text);
    }
    (void)pthread_mutex_unlock(&l->lock);
    return rc;
}

/* Truncates between characters and replaces invalid bytes, because JSON must be valid UTF-8. */
static void note_copy(char out[NOTE_SIZE], const char *note)
{
    const size_t len = strnlen(note, NOTE_SIZE + 3); /* includes the last character that starts */
    size_t at = 0;
    while (at < len) {
        const size_t n = utf8_len((const unsigned char *)note + at, len - at);
        if (at + MAX(n, 1) >= NOTE_SIZE) {
            break;
        }
        memcpy(out + at, n > 0 ? note + at : "?", MAX(n, 1));
        at += MAX(n, 1);
    }
    out[at] = '\0';
}

void rollcall_report(struct rollcall_registration *r, enum rollcall_status status, const char *note)
{
    struct loop *l = r->task.loop;
    if (loop_usable(l, false, NULL) != 0) {
        return;
    }
    (void)pthread_mutex_lock(&l->lock);
    r->status = status == ROLLCALL_PASSING   ? "passing"
                : status == ROLLCALL_WARNING ? "warning"
                                             : "critical";
    note_copy(r->note, note != NULL ? note : "");
    if (r->service.ttl_ms != 0 && r->state != STANDBY) {
        r->has_new_report = true;
        task_poke(&r->task);
    }
    (void)pthread_mutex_unlock(&l->lock);
}

void rollcall_deregister(struct rollcall_registration *r)
{
    if (r == NULL || loop_usable(r->task.loop, false, NULL) != 0) {
        return;
    }
    struct loop *l = r->task.loop;
    bool waits = loop_usable(l, true, NULL) == 0;
    bool gone = false;
    (void)pthread_mutex_lock(&l->lock);
    r->task.gone = waits ? &gone : NULL;
    registration_leave(r);
    while (waits && !gone) {
        (void)pthread_cond_wait(&l->changed, &l->lock);
    }
    (void)pthread_mutex_unlock(&l->lock);
}
