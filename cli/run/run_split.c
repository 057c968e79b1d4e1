#include "cli/run/run_split.h"

#include <stdatomic.h>

#include "base/clock.h"
#include "cli/run/run_log.h"
#include "cli/run/run_thread.h"
#include "cli/split_notice.h"

enum { EVENT_PASSING = 1, EVENT_DRAINED = 2, EVENT_STOP = 4 };
/* Their sum is below the wait of run_thread_finish(), so that no request runs during exit(). */
enum { DRAIN_GRACE_MS = 800, CANCEL_POLL_MS = 50 };

static struct run_thread split_thread;
static struct cli_call split_call; /* only the thread uses it */
static json_t *split_service;      /* split_call owns it */

static pthread_mutex_t events_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t events_changed = PTHREAD_COND_INITIALIZER;
static unsigned pending_events;

static _Atomic uint64_t stopped_ms; /* 0 before run_split_stop() */
static unsigned grace_ms;           /* for the current request after the stop; only the thread */

static bool run_split_is_canceled(void *arg)
{
    (void)arg;
    const uint64_t since_ms = atomic_load(&stopped_ms);
    return since_ms != 0 && clock_mono_ms() >= since_ms + grace_ms;
}

static void run_split_post(unsigned event)
{
    (void)pthread_mutex_lock(&events_lock);
    pending_events |= event;
    (void)pthread_cond_signal(&events_changed);
    (void)pthread_mutex_unlock(&events_lock);
}

static unsigned run_split_await_events(void)
{
    (void)pthread_mutex_lock(&events_lock);
    while (pending_events == 0) {
        (void)pthread_cond_wait(&events_changed, &events_lock);
    }
    const unsigned events = pending_events;
    pending_events = 0;
    (void)pthread_mutex_unlock(&events_lock);
    return events;
}

static void run_split_main(void)
{
    const char *name = object_str(split_service, "Name");
    const size_t mark = cli_mark(&split_call);
    for (unsigned events = 0; (events & EVENT_STOP) == 0;) {
        events = run_split_await_events();
        grace_ms = (events & EVENT_DRAINED) != 0 ? DRAIN_GRACE_MS : 0;
        const char *warning = NULL;
        if ((events & EVENT_DRAINED) != 0) {
            warning = split_notice_outage(&split_call, name);
        } else if (events == EVENT_PASSING) {
            warning = split_notice_own(&split_call, name, json_object_get(split_service, "Tags"));
        }
        if (warning != NULL) {
            run_log("rollcall run: warning: %s", warning);
        }
        cli_release(&split_call, mark);
    }
    cli_call_fini(&split_call);
}

static void on_credentials_error(const char *message)
{
    run_log("rollcall run: %s", message);
}

int run_split_start(const struct cli_call *call, const json_t *service, struct errmsg *e)
{
    split_call.program = call->program;
    split_service = cli_own(&split_call, json_deep_copy(service));
    const int rc = http_client_copy(&split_call.client, &call->client, e);
    split_call.client.on_credentials_error = on_credentials_error;
    split_call.client.is_canceled = run_split_is_canceled;
    split_call.client.idle_ms = CANCEL_POLL_MS;
    return rc != 0 ? rc : run_thread_start(&split_thread, "run-split", run_split_main, e);
}

void run_split_on_passing(void)
{
    run_split_post(EVENT_PASSING);
}

void run_split_on_drained(void)
{
    run_split_post(EVENT_DRAINED);
}

void run_split_stop(void)
{
    atomic_store(&stopped_ms, clock_mono_ms());
    run_split_post(EVENT_STOP);
    run_thread_finish(&split_thread);
}
