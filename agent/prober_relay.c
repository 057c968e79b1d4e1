/* The lock is held while a request is handed over, which returns at once. */
#include "agent/prober_relay.h"

#include "base/list.h"

static int prober_relay_submit(struct reg_prober *self, struct reg_probe_req *req)
{
    struct prober_relay *r = container_of(self, struct prober_relay, prober);
    pthread_mutex_lock(&r->lock);
    struct reg_prober *to = r->hc == NULL ? NULL : hc_prober(r->hc);
    int rc = to == NULL ? E_CANCELED : to->submit(to, req);
    pthread_mutex_unlock(&r->lock);
    return rc;
}

static int prober_relay_submit_remote(struct reg_remote_prober *self, struct reg_remote_probe *req)
{
    struct prober_relay *r = container_of(self, struct prober_relay, remote);
    pthread_mutex_lock(&r->lock);
    struct reg_remote_prober *to = r->hc == NULL ? NULL : hc_remote_prober(r->hc);
    int rc = to == NULL ? E_CANCELED : to->submit(to, req);
    pthread_mutex_unlock(&r->lock);
    return rc;
}

void prober_relay_init(struct prober_relay *r)
{
    *r = (struct prober_relay){.prober.submit = prober_relay_submit,
                               .remote.submit = prober_relay_submit_remote};
    (void)pthread_mutex_init(&r->lock, NULL); /* fails only for attributes */
}

void prober_relay_fini(struct prober_relay *r)
{
    (void)pthread_mutex_destroy(&r->lock); /* nobody is left to hold it */
}

void prober_relay_set(struct prober_relay *r, struct hc *hc)
{
    pthread_mutex_lock(&r->lock);
    r->hc = hc;
    if (hc != NULL) {
        hc_set_leading(hc, r->leading);
    }
    pthread_mutex_unlock(&r->lock);
}

void prober_relay_lead(struct prober_relay *r, bool leading)
{
    pthread_mutex_lock(&r->lock);
    r->leading = leading;
    if (r->hc != NULL) {
        hc_set_leading(r->hc, leading);
    }
    pthread_mutex_unlock(&r->lock);
}
