/* A status write does not touch REG_W_AGENT, because its sender knows it. The exception is a write
 * that this server proposed before a restart and that is applied afterward. The subscription
 * `statuses` detects it, and ends when no such write can follow. */
#include "healthcheck/changes.h"

#include <sys/param.h>

#include "healthcheck/probes/loop_uv.h"

/* The pause between two readings is at least this long, and ten times as long as the last reading.
 * Frequent changes on a node with many checks then use a tenth of the thread. */
#define READ_PAUSE_MIN_NS ((uint64_t)10000000)
enum { READ_PAUSE_FACTOR = 10 };

void hc_changes_mark(struct hc_changes *changes, enum hc_topic topic)
{
    changes->topics |= 1U << topic;
    if (!heap_is_set(&changes->timer.node) && !changes->is_stopped) {
        hc_schedule_set(changes->schedule, &changes->timer, changes->next_read_ns);
    }
}

bool hc_changes_has(const struct hc_changes *changes, enum hc_topic topic)
{
    return (changes->topics & (1U << topic)) != 0;
}

bool hc_changes_has_any(const struct hc_changes *changes)
{
    return changes->topics != 0;
}

bool hc_changes_take(struct hc_changes *changes, enum hc_topic topic)
{
    const bool was_marked = hc_changes_has(changes, topic);
    changes->topics &= ~(1U << topic);
    return was_marked;
}

void hc_changes_were_read(struct hc_changes *changes, uint64_t started_ns)
{
    const uint64_t now_ns = hc_loop_now();
    changes->next_read_ns =
        now_ns + MAX((now_ns - started_ns) * READ_PAUSE_FACTOR, READ_PAUSE_MIN_NS);
    if (heap_is_set(&changes->timer.node)) { /* a topic was marked during the reading */
        hc_schedule_set(changes->schedule, &changes->timer, changes->next_read_ns);
    }
}

void hc_changes_status_applied(struct hc_changes *changes, uint64_t index)
{
    if (list_empty(&changes->statuses.sub.link)) {
        return;
    }
    reg_reader_sync(changes->reader); /* delivers the changes that precede the proposal */
    if (reg_reader_seen(changes->reader) >= index) {
        reg_watch_remove(reg_reader_watch(changes->reader), &changes->statuses.sub);
    }
}

static void on_subscription_touched(struct reg_sub *sub)
{
    const struct hc_subscription *subscription = container_of(sub, struct hc_subscription, sub);
    hc_changes_mark(subscription->changes, subscription->topic);
}

int hc_changes_open(struct hc_changes *changes, const struct hc_changes_options *options)
{
    const bool is_server = !options->is_client_agent;
    const bool has_external = is_server && options->probes_external_nodes;
    const struct {
        struct hc_subscription *subscription;
        enum hc_topic topic;
        enum reg_watch_kind kind;
        struct slice name;
        bool is_needed;
    } rows[] = {
        {&changes->checks, HC_TOPIC_CHECKS, REG_W_AGENT, options->node, true},
        {&changes->statuses, HC_TOPIC_CHECKS, REG_W_NODE_CHECKS, options->node, is_server},
        {&changes->sessions, HC_TOPIC_SESSIONS, REG_W_SESSIONS, {0}, is_server},
        {&changes->nodes, HC_TOPIC_EXTERNAL, REG_W_NODES, {0}, has_external},
        {&changes->servers, HC_TOPIC_EXTERNAL, REG_W_SERVICE, SLICE_LIT("consul"), has_external},
    };
    *changes = (struct hc_changes){.reader = options->reader, .schedule = options->schedule};
    hc_timer_init(&changes->timer, options->read);
    int rc = 0;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct hc_subscription *subscription = rows[i].subscription;
        *subscription = (struct hc_subscription){
            .sub.touched = on_subscription_touched, .changes = changes, .topic = rows[i].topic};
        list_init(&subscription->sub.link);
        if (rc == 0 && rows[i].is_needed) {
            rc = reg_watch_add(reg_reader_watch(changes->reader), &subscription->sub, rows[i].kind,
                               rows[i].name);
        }
        hc_changes_mark(changes, rows[i].topic);
    }
    if (rc != 0) {
        hc_changes_stop(changes);
        hc_changes_close(changes);
    }
    return rc;
}

void hc_changes_stop(struct hc_changes *changes)
{
    changes->is_stopped = true;
    hc_schedule_clear(changes->schedule, &changes->timer);
}

void hc_changes_close(struct hc_changes *changes)
{
    struct reg_watch *watch = reg_reader_watch(changes->reader);
    reg_watch_remove(watch, &changes->checks.sub);
    reg_watch_remove(watch, &changes->statuses.sub);
    reg_watch_remove(watch, &changes->sessions.sub);
    reg_watch_remove(watch, &changes->nodes.sub);
    reg_watch_remove(watch, &changes->servers.sub);
}
