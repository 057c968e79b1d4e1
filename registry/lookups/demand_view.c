/* Joining: copy the pairs of all threads, put those of one name together, sort them both ways. It
 * is done when a request needs it. The rows of other servers are joined like those of threads. */
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "registry/core/state.h"
#include "registry/feature.h"
#include "registry/lookups/demand_parts.h"
#include "registry/lookups/lookup_report.h"

enum { VIEW_MS = 1000 };

/* ---- a row for each pair ---- */

/* Reads a minute in this window and the one before, or since the first if that was later. */
static double view_rate(const struct demand_pair *p, int64_t now_s)
{
    const int64_t window = now_s / DEMAND_WINDOW_S;
    const int64_t ago = window - p->last_s / DEMAND_WINDOW_S;
    const double reads = ago <= 0 ? (double)p->now + p->before : ago == 1 ? p->now : 0;
    const int64_t begin = (window - 1) * DEMAND_WINDOW_S;
    const int64_t from = p->since_s > begin ? p->since_s : begin;
    const int64_t s = now_s - from < 60 ? 60 : now_s - from;
    return reads * 60 / (double)s;
}

static struct demand_row view_row(const struct demand *d,
                                  const struct demand_pair *p,
                                  int64_t now_s)
{
    struct demand_row row = {.subject = p->subject,
                             .asker = d->names[p->name].id,
                             .service = d->names[p->service].text,
                             .name = d->names[p->name].text,
                             .by = p->by,
                             .way = p->way,
                             .per_minute = view_rate(p, now_s),
                             .last_s = p->last_s};
    memcpy(row.address, p->address, sizeof row.address);
    return row;
}

/* Returns the row that reports the unidentified client of @p. */
static struct demand_row view_unidentified_row(const struct demand *d, const struct demand_pair *p)
{
    const enum demand_kind kind =
        p->origin == DEMAND_FROM_PROXY ? DEMAND_PROXIES : DEMAND_SHARED_HOSTS;
    struct demand_row row = {.subject = demand_subject(kind, SLICE_LIT("")),
                             .asker = d->names[p->unidentified].id,
                             .name = d->names[p->unidentified].text,
                             .by = DEMAND_BY_ADDRESS,
                             .last_s = p->last_s};
    memcpy(row.address, p->address, sizeof row.address);
    return row;
}

/* Append the rows of @t. */
static void view_take(struct demand *d, struct demand_table *t, int64_t now_s, struct buf *rows)
{
    struct buf pairs = BUF_INIT;
    pthread_mutex_lock(&t->lock);
    buf_add(&pairs, t->pairs, t->n_sets * DEMAND_SET * sizeof *t->pairs);
    pthread_mutex_unlock(&t->lock);
    rows->failed = rows->failed || !buf_ok(&pairs);
    const struct demand_pair *p = (const struct demand_pair *)(const void *)pairs.p;
    for (size_t i = 0; i < pairs.len / sizeof *p; i++) {
        if (p[i].subject != 0) {
            const struct demand_row row = view_row(d, &p[i], now_s);
            buf_add(rows, &row, sizeof row);
        }
        if (p[i].unidentified != 0 && now_s - p[i].last_s < DEMAND_UNIDENTIFIED_S) {
            const struct demand_row row = view_unidentified_row(d, &p[i]);
            buf_add(rows, &row, sizeof row);
        }
    }
    buf_fini(&pairs);
}

/* ---- joined and sorted ---- */

static int view_cmp_u64(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int view_by_name(const void *x, const void *y)
{
    const struct demand_row *a = x;
    const struct demand_row *b = y;
    const int by_subject = view_cmp_u64(a->subject, b->subject);
    const int by_asker = view_cmp_u64(a->asker, b->asker);
    return by_subject != 0 ? by_subject : by_asker != 0 ? by_asker : a->way - b->way;
}

static int view_by_rate(const void *x, const void *y)
{
    const struct demand_row *a = x;
    const struct demand_row *b = y;
    const int by_subject = view_cmp_u64(a->subject, b->subject);
    const int by_rate = (a->per_minute < b->per_minute) - (a->per_minute > b->per_minute);
    return by_subject != 0 ? by_subject
           : by_rate != 0  ? by_rate
                           : view_cmp_u64((uint64_t)b->last_s, (uint64_t)a->last_s);
}

/* Rows of one client, in one way, become one. Returns how many are left. */
static size_t view_join(struct demand_row *rows, size_t n)
{
    size_t to = 0;
    if (n > 1) {
        qsort(rows, n, sizeof *rows, view_by_name);
    }
    for (size_t i = 1; i < n; i++) {
        struct demand_row *last = &rows[to];
        if (view_by_name(last, &rows[i]) != 0) {
            rows[++to] = rows[i];
            continue;
        }
        const double sum = last->per_minute + rows[i].per_minute;
        *last = rows[i].last_s > last->last_s ? rows[i] : *last;
        last->per_minute = sum;
    }
    return n == 0 ? 0 : to + 1;
}

struct view_place {
    uint64_t asker;
    double per_minute;
    uint32_t row;
};

static int view_by_asker(const void *x, const void *y)
{
    const struct view_place *a = x;
    const struct view_place *b = y;
    const int by_asker = view_cmp_u64(a->asker, b->asker);
    const int by_rate = (a->per_minute < b->per_minute) - (a->per_minute > b->per_minute);
    return by_asker != 0 ? by_asker : by_rate != 0 ? by_rate : view_cmp_u64(a->row, b->row);
}

/* False without memory. */
static bool view_index(struct demand_view *v)
{
    struct view_place *places = calloc(v->n + 1, sizeof *places);
    v->by_asker = calloc(v->n + 1, sizeof *v->by_asker);
    if (places == NULL || v->by_asker == NULL) {
        free(places);
        return false;
    }
    for (uint32_t i = 0; i < v->n; i++) {
        places[i] = (struct view_place){v->rows[i].asker, v->rows[i].per_minute, i};
    }
    if (v->n > 1) {
        qsort(places, v->n, sizeof *places, view_by_asker);
    }
    for (size_t i = 0; i < v->n; i++) {
        v->by_asker[i] = places[i].row;
    }
    free(places);
    return true;
}

/* Appends the rows of all threads. */
static void view_take_all(struct demand *d, int64_t now_s, struct buf *rows)
{
    pthread_mutex_lock(&d->lock);
    for (struct list *l = d->tables.next; l != &d->tables; l = l->next) {
        view_take(d, container_of(l, struct demand_table, link), now_s, rows);
    }
    pthread_mutex_unlock(&d->lock);
}

/* Returns the gaps of this server. A lost lookup matters for as long as rates would include it. */
static uint8_t view_own_gaps(struct demand *d, int64_t now_s)
{
    const bool has_dropped = now_s < atomic_load(&d->dropped_s) + 2 * DEMAND_WINDOW_S;
    return has_dropped ? LOOKUP_GAP_TRUNCATED : 0;
}

/* Moves the reports of @servers into @v, and appends their rows. */
static void view_take_reports(struct demand_view *v,
                              struct demand_server *servers,
                              unsigned n,
                              struct buf *rows)
{
    v->servers = calloc(n + 1, sizeof *v->servers);
    rows->failed = rows->failed || v->servers == NULL;
    for (; v->servers != NULL && v->n_servers < n; v->n_servers++) {
        struct demand_server *server = &v->servers[v->n_servers];
        uint8_t gaps = 0;
        *server = servers[v->n_servers];
        servers[v->n_servers].report = (struct buf)BUF_INIT;
        server->included = lookup_report_decode(buf_slice(&server->report), rows, &gaps) == 0;
        v->gaps |= gaps;
    }
}

/* NULL without memory. */
static struct demand_view *view_make(struct demand *d, struct demand_server *servers, unsigned n)
{
    struct buf rows = BUF_INIT;
    struct demand_view *v = calloc(1, sizeof *v);
    if (v == NULL) {
        return NULL;
    }
    atomic_init(&v->refs, 1);
    v->made_ms = clock_mono_ms();
    v->updated_s = clock_wall_ns() / 1000000000;
    v->gaps = view_own_gaps(d, v->updated_s);
    view_take_all(d, v->updated_s, &rows);
    view_take_reports(v, servers, n, &rows);
    v->rows = (struct demand_row *)(void *)rows.p; /* now the view's */
    v->n = view_join(v->rows, rows.len / sizeof *v->rows);
    if (v->n > 0) {
        qsort(v->rows, v->n, sizeof *v->rows, view_by_rate);
    }
    if (!buf_ok(&rows) || !view_index(v)) {
        demand_view_unref(v);
        return NULL;
    }
    return v;
}

void demand_report(struct reg *r, struct buf *out)
{
    struct buf list = BUF_INIT;
    const int64_t now_s = clock_wall_ns() / 1000000000;
    const uint8_t gaps = view_own_gaps(r->demand, now_s);
    view_take_all(r->demand, now_s, &list);
    struct demand_row *rows = (struct demand_row *)(void *)list.p;
    lookup_report_encode(rows, view_join(rows, list.len / sizeof *rows), gaps, out);
    out->failed = out->failed || !buf_ok(&list);
    buf_fini(&list);
}

void demand_merge(struct reg *r, struct demand_server *servers, unsigned n)
{
    struct demand *d = r->demand;
    struct demand_view *v = view_make(d, servers, n);
    for (unsigned i = 0; i < n; i++) {
        buf_fini(&servers[i].report); /* empty, unless memory ran out */
    }
    if (v != NULL) {
        v->merged = true;
        pthread_mutex_lock(&d->view_lock);
        struct demand_view *previous = d->view;
        d->view = v;
        pthread_mutex_unlock(&d->view_lock);
        demand_view_unref(previous);
    }
}

bool demand_is_merged(struct reg *r)
{
    struct demand *d = r->demand;
    pthread_mutex_lock(&d->view_lock);
    const bool current =
        d->view != NULL && d->view->merged && clock_mono_ms() - d->view->made_ms <= VIEW_MS;
    pthread_mutex_unlock(&d->view_lock);
    return current;
}

struct demand_view *demand_view(struct reg *r)
{
    struct demand *d = r->demand;
    pthread_mutex_lock(&d->view_lock);
    if (d->view == NULL || (!d->view->merged && clock_mono_ms() - d->view->made_ms > VIEW_MS)) {
        demand_view_unref(d->view);
        d->view = view_make(d, NULL, 0);
    }
    struct demand_view *v = d->view;
    if (v != NULL) {
        atomic_fetch_add(&v->refs, 1);
    }
    pthread_mutex_unlock(&d->view_lock);
    return v;
}

void demand_view_unref(struct demand_view *v)
{
    if (v != NULL && atomic_fetch_sub(&v->refs, 1) == 1) {
        for (unsigned i = 0; i < v->n_servers; i++) {
            buf_fini(&v->servers[i].report);
        }
        free(v->servers);
        free(v->rows);
        free(v->by_asker);
        free(v);
    }
}

/* ---- looking ---- */

size_t demand_find(const struct demand_view *v, uint64_t subject, const struct demand_row **first)
{
    size_t from = 0;
    size_t to = v->n;
    while (from < to) {
        const size_t middle = from + (to - from) / 2;
        if (v->rows[middle].subject < subject) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    while (to < v->n && v->rows[to].subject == subject) {
        to++;
    }
    *first = from < to ? &v->rows[from] : NULL;
    return to - from;
}

size_t demand_find_asker(const struct demand_view *v, uint64_t asker, const uint32_t **first)
{
    size_t from = 0;
    size_t to = v->n;
    while (from < to) {
        const size_t middle = from + (to - from) / 2;
        if (v->rows[v->by_asker[middle]].asker < asker) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    while (to < v->n && v->rows[v->by_asker[to]].asker == asker) {
        to++;
    }
    *first = from < to ? &v->by_asker[from] : NULL;
    return to - from;
}
