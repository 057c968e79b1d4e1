/* What endpoints may know of their request and of the loop it is on. A read that is done on a
 * thread must not touch the loop: what it may ask for was noted in its long_read_context. */
#include <stdio.h>
#include <string.h>

#include "api/http/request/authorize.h"
#include "api/http/request/request.h"
#include "api/http/request/tunnel_origin.h"
#include "api/json/filter/filter.h"

struct rng *api_rng(struct api_req *pub)
{
    struct request *r = request_of(pub);
    return r->long_read != NULL ? &r->long_read->rng : &r->loop->rng;
}

bool api_peer(const struct api_req *pub, unsigned char address[ACCESS_ADDRESS])
{
    const struct request *r = request_of(pub);
    memcpy(address, r->client, ACCESS_ADDRESS);
    return r->has_client;
}

struct caller api_caller(const struct api_req *pub, enum caller_policy policy)
{
    const struct request *r = request_of(pub);
    struct caller caller = {.source = CALLER_FORWARDED};
    if (policy == CALLER_VERIFIED && r->loop->opts.tunnels &&
        access_address_parse(api_header(pub, ORIGIN_HEADER_VERIFIED), caller.address)) {
        if (r->has_client && access_is_localhost(caller.address)) { /* that of the sender */
            memcpy(caller.address, r->client, sizeof caller.address);
        }
        return caller;
    }
    return caller_resolve(pub->server->access, r->has_client ? r->client : NULL, r->fields,
                          r->n_fields, policy);
}

const char *api_proxy_header(const struct api_req *r)
{
    return caller_proxy_header(request_of(r)->fields, request_of(r)->n_fields);
}

struct slice api_client(struct api_req *pub)
{
    const struct caller caller = api_caller(pub, CALLER_CLAIMED);
    if (caller.source == CALLER_NO_ADDRESS) {
        return slice_of(NULL, 0);
    }
    char *text = api_alloc(pub, ACCESS_TEXT);
    access_text(caller.address, text);
    return slice_str(text);
}

void api_contact(const struct api_req *pub, bool *known_leader, uint64_t *last_contact_ms)
{
    const struct request *r = request_of(pub);
    if (r->long_read != NULL) {
        *known_leader = r->long_read->known_leader;
        *last_contact_ms = r->long_read->last_contact_ms;
        return;
    }
    const struct loop_moment *now = loop_moment(r->loop);
    *known_leader = now->known_leader;
    *last_contact_ms = now->last_contact_ms;
}

enum api_consistency api_consistency(const struct api_req *r)
{
    const struct read_options *o = &request_of(r)->read;
    return o->consistent ? API_CONSISTENT : o->stale ? API_STALE : API_DEFAULT;
}

bool api_is_long_read(const struct api_req *r)
{
    return request_of(r)->long_read != NULL;
}

void api_set_filter(struct api_req *r, const struct filter *f)
{
    request_of(r)->filter = f;
    if (f != NULL) {
        filter_allow(f, api_is_long_read(r) ? FILTER_STEPS_MANY : FILTER_STEPS_SOME);
    }
}

/* ---- tokens ---- */

const struct acl *api_empty_acl(const struct api_req *r)
{
    return request_of(r)->loop->nobody;
}

int api_find_token(const struct api_req *r, struct slice secret, struct acl_who **who)
{
    struct api_loop *a = request_of(r)->loop;
    return acl_book_find(a->book, secret, authorize_now_ns(a), who);
}

bool api_hash_secret(const struct api_req *r, struct slice secret, unsigned char hash[REG_ACL_HASH])
{
    return acl_book_hash(request_of(r)->loop->book, secret, hash);
}

/* ---- the value that reads share ---- */

static struct api_memo **home_of_kept(const struct api_req *pub)
{
    struct request *r = request_of(pub);
    return r->long_read == NULL ? &r->loop->memo : &r->memo;
}

struct api_memo *api_memo(const struct api_req *r)
{
    return *home_of_kept(r);
}

void api_memo_set(struct api_req *r, struct api_memo *k)
{
    struct api_memo **home = home_of_kept(r);
    api_memo_unref(*home);
    *home = k;
}

struct api_memo *api_memo_ref(struct api_memo *k)
{
    if (k != NULL) {
        (void)atomic_fetch_add(&k->refs, 1); /* what it was does not matter */
    }
    return k;
}

void api_memo_unref(struct api_memo *k)
{
    if (k != NULL && atomic_fetch_sub(&k->refs, 1) == 1) {
        k->free(k);
    }
}

void request_return_memo(struct request *r)
{
    struct api_memo **of_loop = &r->loop->memo;
    struct api_memo *older = r->memo;
    if (*of_loop == NULL || r->memo->version > (*of_loop)->version) {
        older = *of_loop;
        *of_loop = r->memo;
    }
    api_memo_unref(older);
    r->memo = NULL;
}
