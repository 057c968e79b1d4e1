/* The loop's view of the clock, the leader and the store. */
#include "api/http/request/loop.h"

#include <assert.h>
#include <stdio.h>
#include <time.h>

#include "base/clock.h"
#include "registry/client_agent.h"

static void loop_format_date(struct loop_moment *m, int64_t wall_s)
{
    static const char days[7][4] = {"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"};
    static const char months[12][4] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                       "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
    time_t t = (time_t)wall_s;
    struct tm tm;
    if (m->wall_s == wall_s || gmtime_r(&t, &tm) == NULL) {
        return;
    }
    int n = snprintf(m->date, sizeof m->date, "Date: %s, %02d %s %04d %02d:%02d:%02d GMT\r\n",
                     days[tm.tm_wday], tm.tm_mday, months[tm.tm_mon], tm.tm_year + 1900, tm.tm_hour,
                     tm.tm_min, tm.tm_sec);
    m->date_len = n > 0 && (size_t)n < sizeof m->date ? (size_t)n : 0;
    m->wall_s = wall_s;
}

/* Returns the length of the header lines. */
static size_t loop_format_leader(char lines[128], bool known, uint64_t contact_ms)
{
    int n = snprintf(lines, 128, "X-Consul-Knownleader: %s\r\nX-Consul-Lastcontact: %llu\r\n",
                     known ? "true" : "false", (unsigned long long)contact_ms);
    assert(n > 0 && n < 128);
    return (size_t)n;
}

/* A disconnected client agent reports no leader, and the age of its cache as the last contact. */
static void loop_ask_leadership(const struct api_server *server, bool *known, uint64_t *contact_ms)
{
    char address[128];
    if (server->leadership != NULL) {
        server->leadership(server->arg, known, address, contact_ms);
    }
    if (server->client != NULL) {
        const struct reg_client_status status = server->client->status(server->client);
        *known = status.connected;
        *contact_ms = status.connected ? *contact_ms : status.age_ms;
    }
}

const struct loop_moment *loop_moment(struct api_loop *a)
{
    assert(owner_is_here(&a->owner));
    struct loop_moment *m = &a->moment;
    if (m->at_ms == uv_now(a->uv)) {
        return m;
    }
    m->at_ms = uv_now(a->uv);
    loop_format_date(m, clock_wall_ns() / 1000000000);
    bool known = true;
    uint64_t contact = 0;
    loop_ask_leadership(a->server, &known, &contact);
    if (m->meta_len == 0 || known != m->known_leader || contact != m->last_contact_ms) {
        m->known_leader = known;
        m->last_contact_ms = contact;
        m->meta_len = loop_format_leader(m->meta, known, 0);
        m->meta_stale_len = loop_format_leader(m->meta_stale, known, contact);
    }
    return m;
}

struct slice loop_leader_lines(struct api_loop *a, bool stale)
{
    const struct loop_moment *m = loop_moment(a);
    return stale ? slice_of(m->meta_stale, m->meta_stale_len) : slice_of(m->meta, m->meta_len);
}

bool loop_is_disconnected(struct api_loop *a)
{
    return a->server->client != NULL && !loop_moment(a)->known_leader;
}

struct slice loop_policy_line(const struct api_loop *a)
{
    return a->acl_mode.on && !a->acl_mode.allow
               ? SLICE_LIT("X-Consul-Default-Acl-Policy: deny\r\n")
               : SLICE_LIT("X-Consul-Default-Acl-Policy: allow\r\n");
}

bool loop_has_acls(struct api_loop *a)
{
    if (a->book != NULL) {
        a->acl_mode = acl_book_mode(a->book);
    }
    return a->acl_mode.on;
}

uint64_t loop_turn_ms(const struct api_loop *a)
{
    const uint64_t began_ms = uv_now(a->uv); /* the start of this iteration */
    const uint64_t now_ms = clock_mono_ms();
    return now_ms > began_ms ? now_ms - began_ms : 0;
}

void loop_sync(struct api_loop *a)
{
    assert(owner_is_here(&a->owner));
    if (reg_reader_seen(a->reader) != reg_published_index(a->server->store)) {
        reg_reader_sync(a->reader);
    }
}

void loop_refresh(struct api_loop *a)
{
    loop_sync(a);
    (void)loop_has_acls(a); /* it updates a->acl_mode */
}
