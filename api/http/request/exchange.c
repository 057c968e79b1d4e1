#include "api/http/request/exchange.h"

#include "base/clock.h"
#include "base/log/metrics.h"

void exchange_pause_body(struct exchange *x, bool pause)
{
    if (x->body_paused != pause) {
        x->body_paused = pause;
        x->ops->pause_body(x, pause);
    }
}

void exchange_answer(struct exchange *x, struct answer *answer, bool linger)
{
    x->request = NULL;
    exchange_pause_body(x, false);
    if (x->metric != 0) {
        metrics_observe_ns(x->metric, clock_mono_ns() - x->began_ns);
        x->metric = 0;
    }
    x->ops->answer(x, answer, linger);
}
