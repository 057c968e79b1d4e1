/* Targets of SRV records are written in full (RFC 2782): some resolvers refuse others. Later names
 * may still point to them.
 *
 * Name compression without a table of names: a name is that of the question, the target of the
 * record before, or some labels and a shared suffix. For each of these three we keep the offset
 * where it stands first, and later names hold a pointer to it. */
#include "dns/answer_parts.h"

#include <assert.h>

/* ---- names ---- */

static uint16_t answer_offset(const struct answer *answer)
{
    return (uint16_t)(answer->out.len < DNS_POINTER_MAX ? answer->out.len : 0);
}

static void pointer_put(struct answer *answer, uint16_t at)
{
    dns_out_u16(&answer->out, (uint16_t)(0xc000 | at));
}

/* The domain as the question has it. */
static void question_domain_put(struct answer *answer, bool compress)
{
    const struct dns_query *query = answer->query;
    size_t at = answer->domain_at - DNS_HEADER_SIZE;
    if (compress) {
        pointer_put(answer, answer->domain_at);
    } else {
        dns_out_bytes(&answer->out, query->name + at, query->name_len - at);
    }
}

static void suffix_put(struct answer *answer, uint8_t id, bool compress)
{
    while (id != DNS_SUFFIX_ROOT) {
        assert(id < DNS_SUFFIX_COUNT);
        if (id == DNS_SUFFIX_ZONE && answer->domain_at != 0) {
            question_domain_put(answer, compress);
            return;
        }
        id = id == DNS_SUFFIX_ZONE ? answer->domain : id;
        if (compress && answer->suffix_at[id] != 0) {
            pointer_put(answer, answer->suffix_at[id]);
            return;
        }
        const struct dns_suffix *suffix = &answer->renderer->zone->suffix[id];
        uint16_t at = answer_offset(answer);
        dns_out_bytes(&answer->out, suffix->labels, suffix->len);
        answer->suffix_at[id] = answer->suffix_at[id] != 0 ? answer->suffix_at[id] : at;
        id = suffix->parent;
    }
    dns_out_bytes(&answer->out, "", 1);
}

static void ref_put(struct answer *answer, const struct dns_ref *ref, bool compress)
{
    if (ref->suffix == DNS_REF_QUESTION) {
        assert(ref->at < answer->query->name_len);
        if (compress) {
            pointer_put(answer, (uint16_t)(DNS_HEADER_SIZE + ref->at));
        } else {
            dns_out_bytes(&answer->out, answer->query->name + ref->at,
                          answer->query->name_len - ref->at);
        }
        return;
    }
    const struct dns_plan *plan = answer->plan;
    assert((size_t)ref->at + ref->len <= plan->text_len);
    dns_out_bytes(&answer->out, plan->text + ref->at, ref->len);
    suffix_put(answer, ref->suffix, compress);
}

static void owner_put(struct answer *answer,
                      const struct dns_ref *owner,
                      const struct target *target)
{
    if (owner->suffix != DNS_REF_TARGET) {
        ref_put(answer, owner, answer->compress);
    } else if (answer->compress && target->at != 0) {
        pointer_put(answer, target->at);
    } else {
        ref_put(answer, &target->ref, answer->compress);
    }
}

static void target_put(struct answer *answer,
                       const struct dns_ref *ref,
                       bool compress,
                       struct target *target)
{
    target->at = answer_offset(answer);
    target->ref = *ref;
    ref_put(answer, ref, compress);
}

/* ---- records ---- */

static void soa_put(struct answer *answer, uint8_t owner)
{
    const struct dns_options *options = &answer->renderer->zone->options;
    uint8_t domain = owner == DNS_REF_QUESTION ? answer->domain : owner;
    dns_out_bytes(&answer->out, "\2ns", 3);
    suffix_put(answer, domain, answer->compress);
    dns_out_bytes(&answer->out, "\12hostmaster", 11);
    suffix_put(answer, domain, answer->compress);
    dns_out_u32(&answer->out, answer->now);
    dns_out_u32(&answer->out, (uint32_t)options->settings.soa_refresh);
    dns_out_u32(&answer->out, (uint32_t)options->settings.soa_retry);
    dns_out_u32(&answer->out, (uint32_t)options->settings.soa_expire);
    dns_out_u32(&answer->out, (uint32_t)options->settings.soa_min_ttl);
}

static void rdata_put(struct answer *answer, const struct dns_rr *rr, struct target *target)
{
    switch ((enum dns_type)rr->type) {
        case DNS_TYPE_A:
            dns_out_bytes(&answer->out, rr->u.ip, 4);
            break;
        case DNS_TYPE_AAAA:
            dns_out_bytes(&answer->out, rr->u.ip, 16);
            break;
        case DNS_TYPE_SRV:
            dns_out_u16(&answer->out, 1); /* the priority, the same for all */
            dns_out_u16(&answer->out, rr->u.srv.weight);
            dns_out_u16(&answer->out, rr->u.srv.port);
            target_put(answer, &rr->u.srv.target, false, target);
            break;
        case DNS_TYPE_CNAME:
        case DNS_TYPE_NS:
        case DNS_TYPE_PTR:
            target_put(answer, &rr->u.target, answer->compress, target);
            break;
        case DNS_TYPE_TXT:
            dns_out_bytes(&answer->out, answer->plan->text + rr->u.txt.at, rr->u.txt.len);
            break;
        case DNS_TYPE_SOA:
            soa_put(answer, rr->owner.suffix);
            break;
        case DNS_TYPE_OPT:
        case DNS_TYPE_IXFR:
        case DNS_TYPE_AXFR:
        case DNS_TYPE_ANY:
            assert(false); /* a plan holds no such record */
    }
}

bool rr_put(struct answer *answer, const struct dns_rr *rr, struct target *target)
{
    size_t mark = answer->out.len;
    uint16_t suffix_at[DNS_SUFFIX_COUNT];
    memcpy(suffix_at, answer->suffix_at, sizeof(suffix_at));
    owner_put(answer, &rr->owner, target);
    dns_out_u16(&answer->out, rr->type);
    dns_out_u16(&answer->out, DNS_CLASS_IN);
    dns_out_u32(&answer->out, rr->ttl);
    size_t size_at = answer->out.len;
    dns_out_u16(&answer->out, 0);
    rdata_put(answer, rr, target);
    if (answer->out.full) {
        dns_out_rewind(&answer->out, mark);
        memcpy(answer->suffix_at, suffix_at, sizeof(suffix_at));
        return false;
    }
    dns_poke_u16(answer->out.p + size_at, (uint16_t)(answer->out.len - size_at - 2));
    return true;
}

bool rr_put_host(struct answer *answer,
                 const struct dns_host_record *rr,
                 uint32_t age,
                 uint32_t ttl_max)
{
    uint32_t ttl = rr->ttl > age ? rr->ttl - age : 0;
    size_t mark = answer->out.len;
    dns_out_bytes(&answer->out, rr->owner, rr->owner_len);
    dns_out_u16(&answer->out, rr->type);
    dns_out_u16(&answer->out, DNS_CLASS_IN);
    dns_out_u32(&answer->out, ttl < ttl_max ? ttl : ttl_max);
    dns_out_u16(&answer->out, rr->data_len);
    dns_out_bytes(&answer->out, rr->data, rr->data_len);
    if (answer->out.full) {
        dns_out_rewind(&answer->out, mark);
        return false;
    }
    return true;
}
