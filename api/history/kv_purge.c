/* DELETE /v1/x/kv-history/KEY: what a key said in the past is erased; what it says now stays. And
 * DELETE /v1/x/who/ACCESSOR: the name of a token, wherever history has it.
 *
 * A command erases some versions. Which are next is found here, as the servers need not remember
 * the same (registry/history/history.h). */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "base/text/json.h"
#include "registry/history/changelog.h"

struct purge {
    uint64_t next; /* the change that ended the newest version which is left */
    uint64_t versions;
};

static void purge_reply(struct api_req *r, uint64_t versions)
{
    struct buf *out = api_buf(r);
    struct json j = json_to(out);
    json_obj(&j);
    json_put_u64(&j, "Erased", versions);
    json_obj_end(&j);
    api_reply_json(r, buf_slice(out));
}

/* Go on behind the change @from, or with the newest one; 0: nothing is left. */
static uint64_t purge_step(struct api_req *r, struct purge *p, uint64_t from)
{
    struct reg_change c;
    unsigned n = 0;
    uint64_t next = 0;
    reg_read_begin(r->reader);
    if (from == 0 || reg_read_at(r->reader, from) == 0) {
        struct reg_changelog *s =
            reg_changelog_of(r->reader, REG_KIND_KV, r->tail, slice_of(NULL, 0));
        while (n <= REG_PURGE_VERSIONS && reg_changelog_next(s, &c)) {
            next = n == 0 ? c.index : next;
            p->next = c.index;
            p->versions += c.existed && n < REG_PURGE_VERSIONS;
            n++;
        }
        p->next = n > REG_PURGE_VERSIONS ? p->next : 0;
        reg_changelog_end(s);
    }
    reg_read_end(r->reader);
    return next;
}

static void purge_sent(struct api_req *r, int status, const struct reg_result *result);

static void purge_send(struct api_req *r, uint64_t index)
{
    struct buf *cmd = api_buf(r);
    if (index == 0) {
        purge_reply(r, ((struct purge *)r->user)->versions);
        return;
    }
    reg_command_history(cmd, &(struct reg_history_op){
                                 .verb = REG_HISTORY_PURGE_KEY, .index = index, .key = r->tail});
    api_log_as(r, "Purged key history", "key", r->tail);
    api_propose(r, cmd, purge_sent);
}

static void purge_sent(struct api_req *r, int status, const struct reg_result *result)
{
    struct purge *p = r->user;
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
    } else {
        purge_send(r, p->next == 0 ? 0 : purge_step(r, p, p->next));
    }
}

/* Servers that know nothing of it may be among the others. */
static bool purge_begin(struct api_req *r)
{
    if (reg_rules(r->server->store) < FEATURE_HISTORY) {
        api_reply_error(r, 503, "Purging history is unavailable until all servers are upgraded");
        return false;
    }
    return true;
}

static void purge_key(struct api_req *r)
{
    struct purge *p = api_alloc(r, sizeof *p);
    r->user = p;
    purge_send(r, purge_step(r, p, 0));
}

void kv_history_delete(struct api_req *r)
{
    if (purge_begin(r) && api_allowed(r, ACL_KEY, r->tail, ACL_WRITE)) {
        api_await_fresh(r, false, purge_key);
    }
}

static void purge_token_sent(struct api_req *r, int status, const struct reg_result *result);

static void purge_token_send(struct api_req *r)
{
    const struct purge *p = r->user;
    struct buf *cmd = api_buf(r);
    reg_command_history(cmd,
                        &(struct reg_history_op){
                            .verb = REG_HISTORY_PURGE_TOKEN, .index = p->next, .key = r->tail});
    api_propose(r, cmd, purge_token_sent);
}

static void purge_token_sent(struct api_req *r, int status, const struct reg_result *result)
{
    struct purge *p = r->user;
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
        return;
    }
    reg_read_begin(r->reader);
    p->next = reg_purge_token_next(r->reader, r->tail, p->next);
    reg_read_end(r->reader);
    if (p->next != 0) {
        purge_token_send(r);
    } else {
        api_reply_json(r, SLICE_LIT("true"));
    }
}

void token_name_purge_delete(struct api_req *r)
{
    if (purge_begin(r) && api_allowed(r, ACL_ACL, slice_of(NULL, 0), ACL_WRITE)) {
        r->user = api_alloc(r, sizeof(struct purge));
        purge_token_send(r);
    }
}
