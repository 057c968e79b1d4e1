/* Runs local_node.h on the connection thread's loop. Writes run on libuv's thread pool, so a slow
 * disk delays neither heartbeats nor read barriers. */
#include "cluster/client/local_sync.h"

#include <pthread.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/clock_boot.h"
#include "base/hash.h"
#include "base/log/metrics.h"
#include "base/mailbox.h"
#include "cluster/client/local_file.h"
#include "cluster/client/local_node.h"
#include "registry/cache/ttl_port.h"

/* After a crash, the downtime seems longer by up to this time. A pause seems shorter by as much. */
enum { TOUCH_INTERVAL_MS = 2000 };
/* Bytes of renewals that wait for the loop. Further ones are lost, so an earlier deadline stays. */
enum { RENEWALS_MAX = 1024 * 1024 };

struct local_sync {
    struct reg_proposer proposer;
    struct local_node *node;
    struct queue proposals;
    uv_loop_t *loop;
    struct mailbox mailbox; /* callbacks of the link wake it, because a step must not run in them */
    uv_timer_t timer;
    uint64_t timer_due_ms; /* by clock_boot_ms(), which includes a suspension; 0: not set */
    uint64_t touch_due_ms;
    uint32_t failure_timeout_ms;
    bool stopping;
    uv_work_t touch; /* it reads only the path of the file */
    bool touching;
    unsigned unsynced_metric;
    char boot_id[LOCAL_BOOT_ID_MAX];

    struct reg_ttl_port ttl_port;
    struct hash_map ttls_left; /* it belongs to the probe thread */
    pthread_mutex_t renewals_lock;
    struct buf renewals; /* the ID and the u64 deadline of each */

    /* While `writing` is true, the thread pool owns the fields after it. */
    bool writing;
    uv_work_t work;
    struct local_file file;
    struct local_write write;
    int write_status;
    struct errmsg write_error;
};

static void local_sync_step(struct local_sync *sync);

/* ---- writes ---- */

static void local_sync_write_work(uv_work_t *work)
{
    struct local_sync *sync = container_of(work, struct local_sync, work);
    const struct slice bytes = buf_slice(&sync->write.bytes);
    const size_t reserve = sync->write.reserve;
    sync->write_status = sync->write.replace
                             ? local_file_replace(&sync->file, bytes, reserve, &sync->write_error)
                             : local_file_append(&sync->file, bytes, reserve, &sync->write_error);
}

static void local_sync_flush_work(uv_work_t *work)
{
    struct local_sync *sync = container_of(work, struct local_sync, work);
    sync->write_status = local_file_sync(&sync->file, &sync->write_error);
}

static void local_sync_on_saved(uv_work_t *work, int status)
{
    struct local_sync *sync = container_of(work, struct local_sync, work);
    (void)status; /* the work is never canceled */
    sync->writing = false;
    buf_fini(&sync->write.bytes);
    local_node_saved(sync->node, sync->write_status, &sync->write_error);
    local_sync_step(sync);
}

static void local_sync_on_written(uv_work_t *work, int status)
{
    struct local_sync *sync = container_of(work, struct local_sync, work);
    if (sync->write_status != 0 || sync->write.replace || !sync->write.sync) {
        local_sync_on_saved(work, status);
        return;
    }
    /* It fails only without a work function. */
    (void)uv_queue_work(sync->loop, work, local_sync_flush_work, local_sync_on_saved);
    local_node_written(sync->node);
    local_sync_step(sync);
}

static void local_sync_touch_work(uv_work_t *work)
{
    local_file_touch(&container_of(work, struct local_sync, touch)->file);
}

static void local_sync_on_touched(uv_work_t *work, int status)
{
    struct local_sync *sync = container_of(work, struct local_sync, touch);
    (void)status; /* the work is never canceled */
    sync->touching = false;
    local_sync_step(sync);
}

/* Records that the stored statuses are still current. Returns the next time to do so. */
static uint64_t local_sync_touch(struct local_sync *sync, uint64_t now_ms)
{
    if (sync->stopping || !local_node_has_saved_entries(sync->node)) {
        return UINT64_MAX;
    }
    if (sync->writing || sync->touching) {
        return now_ms + TOUCH_INTERVAL_MS; /* the timer also detects a pause */
    }
    if (now_ms >= sync->touch_due_ms) {
        sync->touch_due_ms = now_ms + TOUCH_INTERVAL_MS;
        sync->touching = true;
        /* It fails only without a work function. */
        (void)uv_queue_work(sync->loop, &sync->touch, local_sync_touch_work, local_sync_on_touched);
    }
    return sync->touch_due_ms;
}

static void local_sync_start_write(struct local_sync *sync, uint64_t now_ms)
{
    if (!sync->writing && local_node_next_write(sync->node, now_ms, &sync->write)) {
        sync->writing = true;
        /* It fails only without a work function. */
        (void)uv_queue_work(sync->loop, &sync->work, local_sync_write_work, local_sync_on_written);
    }
}

/* ---- the loop ---- */

/* Resets outdated checks if the timer is long overdue. Returns clock_boot_ms(). */
static uint64_t local_sync_detect_pause(struct local_sync *sync)
{
    const uint64_t boot_ms = clock_boot_ms();
    const uint32_t tolerated_ms =
        sync->failure_timeout_ms > LOCAL_PAUSE_MS ? sync->failure_timeout_ms : LOCAL_PAUSE_MS;
    if (sync->timer_due_ms != 0 && boot_ms > sync->timer_due_ms + tolerated_ms) {
        local_node_resume(sync->node, boot_ms - sync->timer_due_ms);
        sync->timer_due_ms = 0;
    }
    return boot_ms;
}

static void local_sync_on_timer(uv_timer_t *timer)
{
    local_sync_step(container_of(timer, struct local_sync, timer));
}

static void local_sync_step(struct local_sync *sync)
{
    if (atomic_load(&sync->mailbox.closed)) {
        return;
    }
    const uint64_t boot_ms = local_sync_detect_pause(sync);
    const uint64_t now_ms = clock_mono_ms();
    local_node_set_wall_clock(sync->node, clock_wall_ns() / 1000000, now_ms);
    const uint64_t step_ms = local_node_step(sync->node, now_ms);
    local_sync_start_write(sync, now_ms);
    const uint64_t touch_ms = local_sync_touch(sync, now_ms);
    const uint64_t due_ms = touch_ms < step_ms ? touch_ms : step_ms;
    metrics_gauge_set(sync->unsynced_metric, (double)local_node_unsynced(sync->node));
    if (sync->stopping && !sync->writing) {
        mailbox_close(&sync->mailbox, NULL);
        uv_close((uv_handle_t *)&sync->timer, NULL);
    } else if (due_ms == UINT64_MAX) {
        sync->timer_due_ms = 0;
        (void)uv_timer_stop(&sync->timer); /* it cannot fail */
    } else {
        const uint64_t delay_ms = due_ms > now_ms ? due_ms - now_ms : 0;
        sync->timer_due_ms = boot_ms + delay_ms;
        (void)uv_timer_start(&sync->timer, local_sync_on_timer, delay_ms, 0); /* it is open */
    }
}

static void local_sync_take_proposals(struct local_sync *sync)
{
    struct list taken;
    struct list *link;
    list_init(&taken);
    (void)queue_take(&sync->proposals, &taken); /* the list shows the number */
    (void)local_sync_detect_pause(sync);        /* the time is not needed */
    const uint64_t now_ms = clock_mono_ms();
    while ((link = list_pop(&taken)) != NULL) {
        local_node_propose(sync->node, container_of(link, struct reg_proposal, reply.link), now_ms);
    }
}

static void local_sync_take_renewals(struct local_sync *sync)
{
    pthread_mutex_lock(&sync->renewals_lock);
    struct buf taken = sync->renewals;
    sync->renewals = (struct buf){.max = RENEWALS_MAX};
    pthread_mutex_unlock(&sync->renewals_lock);
    for (struct rd in = rd_of(buf_slice(&taken)); rd_ok(&in) && rd_left(&in) > 0;) {
        const struct slice id = rd_bytes(&in);
        const uint64_t deadline_ms = rd_u64(&in);
        if (rd_ok(&in)) {
            local_node_renew_ttl(sync->node, id, deadline_ms);
        }
    }
    buf_fini(&taken);
}

static void local_sync_on_wake(uv_async_t *wake)
{
    struct local_sync *sync = container_of(wake, struct local_sync, mailbox.handle);
    local_sync_take_proposals(sync);
    local_sync_take_renewals(sync);
    local_sync_step(sync);
}

/* ---- the proposer ---- */

static int local_sync_propose(struct reg_proposer *self, struct reg_proposal *proposal)
{
    struct local_sync *sync = container_of(self, struct local_sync, proposer);
    if (proposal->cmd.len > REG_COMMAND_SIZE_MAX) {
        return E_TOOBIG;
    }
    proposal->submitted_ms = clock_mono_ms();
    return queue_push(&sync->proposals, &proposal->reply.link);
}

/* The agent decides on its own checks with or without servers, so its term never changes. */
static void local_sync_status(struct reg_proposer *self, struct reg_proposer_status *out)
{
    (void)self;
    *out = (struct reg_proposer_status){
        .term = 1, .hold_ms = LOCAL_RESPONSE_MS, .contact.state = REG_CONTACT_OK};
}

struct reg_proposer *local_sync_proposer(struct local_sync *sync)
{
    return &sync->proposer;
}

/* ---- TTLs ---- */

static uint64_t local_sync_take_remaining_ms(struct reg_ttl_port *self, struct slice id)
{
    struct hash_map *ttls = &container_of(self, struct local_sync, ttl_port)->ttls_left;
    const uint64_t *found = hash_map_find(ttls, hash64(0, id));
    const uint64_t left_ms = found != NULL ? *found : 0;
    if (found != NULL) {
        (void)hash_map_put(ttls, hash64(0, id), 0); /* it is not new */
    }
    return left_ms;
}

static void local_sync_renew(struct reg_ttl_port *self, struct slice id, uint64_t left_ms)
{
    struct local_sync *sync = container_of(self, struct local_sync, ttl_port);
    pthread_mutex_lock(&sync->renewals_lock);
    buf_put_bytes(&sync->renewals, id);
    buf_put_u64(&sync->renewals, clock_mono_ms() + left_ms);
    pthread_mutex_unlock(&sync->renewals_lock);
    mailbox_wake(&sync->mailbox);
}

struct reg_ttl_port *local_sync_ttl_port(struct local_sync *sync)
{
    return &sync->ttl_port;
}

/* ---- start and stop ---- */

static int local_sync_load(struct local_sync *sync,
                           const struct local_sync_options *options,
                           struct errmsg *e)
{
    const struct local_node_options node_options = {.store = options->store,
                                                    .link = options->link,
                                                    .acl = options->acl,
                                                    .node = slice_str(options->node),
                                                    .node_id = slice_str(options->node_id),
                                                    .boot_id = local_file_boot_id(sync->boot_id),
                                                    .downtime_ms = local_file_age_ms(&sync->file),
                                                    .now_ms = clock_mono_ms(),
                                                    .wall_ms = local_file_wall_ms(&sync->file),
                                                    .wake = mailbox_wake,
                                                    .arg = &sync->mailbox};
    struct buf content = BUF_INIT;
    int rc = local_file_read(&sync->file, &content, e);
    if (rc == 0 || rc == E_NOTFOUND) {
        const struct slice file = buf_slice(&content);
        rc = local_node_new(&sync->node, &node_options, rc == 0 ? &file : NULL, e);
    }
    buf_fini(&content);
    if (rc == E_CORRUPT || rc == E_INVAL) {
        return err_set(e, E_CORRUPT,
                       "%s is damaged; restore it from a backup, or delete it and register this "
                       "host's services again (services in configuration files are not affected)",
                       sync->file.path);
    }
    if (rc == E_UNSUPPORTED) {
        return err_set(e, rc,
                       "%s was written by a newer version of Rollcall; use that version, or delete "
                       "the file and register this host's services again",
                       sync->file.path);
    }
    return rc;
}

static int local_sync_open(struct local_sync *sync,
                           const struct local_sync_options *options,
                           struct errmsg *e)
{
    int rc = local_file_init(&sync->file, options->data_dir, e);
    if (rc != 0) {
        return rc;
    }
    rc = local_sync_load(sync, options, e);
    if (rc != 0) {
        return rc;
    }
    local_node_take_ttls(sync->node, &sync->ttls_left);
    mailbox_open(&sync->mailbox, sync->loop, local_sync_on_wake);
    (void)uv_timer_init(sync->loop, &sync->timer); /* it cannot fail */
    mailbox_wake(&sync->mailbox);
    return 0;
}

int local_sync_new(struct local_sync **out,
                   const struct local_sync_options *options,
                   struct errmsg *e)
{
    struct local_sync *sync = calloc(1, sizeof *sync);
    if (sync == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    sync->loop = options->loop;
    sync->proposer =
        (struct reg_proposer){.propose = local_sync_propose, .status = local_sync_status};
    sync->ttl_port = (struct reg_ttl_port){.take_remaining_ms = local_sync_take_remaining_ms,
                                           .renew = local_sync_renew};
    sync->renewals.max = RENEWALS_MAX;
    (void)pthread_mutex_init(&sync->renewals_lock, NULL); /* it fails only for bad attributes */
    sync->unsynced_metric = metrics_declare(&(struct metric_spec){
        .kind = METRIC_GAUGE,
        .name = "rollcall.client.unsynced",
        .help = "Local services and checks with a change that the servers have not accepted."});
    queue_init(&sync->proposals, LOCAL_REQUESTS_MAX, mailbox_wake, &sync->mailbox);
    const int rc = local_sync_open(sync, options, e);
    if (rc != 0) {
        local_sync_free(sync);
        return rc;
    }
    *out = sync;
    return 0;
}

void local_sync_stop(struct local_sync *sync)
{
    if (sync->stopping) {
        return;
    }
    queue_close(&sync->proposals);
    local_sync_take_proposals(sync);
    local_sync_take_renewals(sync);
    local_node_stop(sync->node);
    sync->stopping = true;
    local_sync_step(sync);
}

void local_sync_free(struct local_sync *sync)
{
    if (sync == NULL) {
        return;
    }
    local_node_free(sync->node);
    local_file_close(&sync->file);
    queue_fini(&sync->proposals);
    hash_map_fini(&sync->ttls_left);
    buf_fini(&sync->renewals);
    (void)pthread_mutex_destroy(&sync->renewals_lock); /* it is not locked */
    free(sync);
}

/* ---- the connection ---- */

void local_sync_connect(struct local_sync *sync, const struct agent_welcome *welcome)
{
    local_node_connect(sync->node, welcome->cluster);
    local_sync_set_leader(sync, welcome->status.has_leader);
}

void local_sync_on_update(struct local_sync *sync, const struct reg_update *update)
{
    local_node_on_update(sync->node, update);
    local_sync_step(sync); /* at once, because the next frame may release a consistent read */
}

void local_sync_set_leader(struct local_sync *sync, bool has_leader)
{
    local_node_set_leader(sync->node, has_leader);
    mailbox_wake(&sync->mailbox);
}

void local_sync_set_failure_timeout(struct local_sync *sync, uint32_t timeout_ms)
{
    sync->failure_timeout_ms = timeout_ms;
}

void local_sync_tokens_changed(struct local_sync *sync)
{
    local_node_tokens_changed(sync->node);
    mailbox_wake(&sync->mailbox);
}

bool local_sync_ready(const struct local_sync *sync)
{
    return local_node_ready(sync->node);
}

void local_sync_disconnect(struct local_sync *sync)
{
    local_node_disconnect(sync->node);
    mailbox_wake(&sync->mailbox);
}
