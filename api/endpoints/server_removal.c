#include "api/endpoints/server_removal.h"

#include "api/endpoints/common.h"

const struct reg_server *server_removal_find(const struct reg_cluster_view *view,
                                             struct slice target)
{
    const struct reg_server *found = NULL;
    for (const struct reg_server *s = view->servers; s < view->servers + view->n; s++) {
        const bool matches = slice_is(target, s->address) || slice_is(target, s->name) ||
                             slice_ieq(target, slice_str(s->node_id)) ||
                             slice_to_u64_or(target, UINT64_MAX, 0) == s->raft_id;
        if (target.len > 0 && matches && (found == NULL || s->configured)) {
            found = s;
        }
    }
    return found;
}

static bool is_running(const struct reg_server *server)
{
    return (server->status == REG_SERVER_ALIVE && !server->refuses) || server->indirect;
}

const char *server_removal_refusal(struct api_req *r,
                                   const struct reg_cluster_view *view,
                                   const struct reg_server *server)
{
    if (server == NULL || !server->configured || !server->voter || !is_running(server)) {
        return NULL;
    }
    unsigned voters = 0; /* without @server */
    unsigned running = 0;
    for (const struct reg_server *s = view->servers; s < view->servers + view->n; s++) {
        const bool remains = s != server && s->configured && s->voter;
        voters += remains;
        running += remains && is_running(s);
    }
    const unsigned quorum = voters / 2 + 1;
    const bool has_quorum = running + 1 > (voters + 1) / 2;
    /* The only voter is never removed: `leave` merely stops it. */
    if (voters == 0 || !has_quorum || running >= quorum) {
        return NULL;
    }
    return handler_printf(r,
                          "Removing %s would end the quorum, and writes would stop: only %u of the "
                          "%u remaining voters would run, and a quorum requires %u. Start or "
                          "remove the failed servers first.",
                          reg_server_label(server), running, voters, quorum);
}

bool server_removal_allowed(struct api_req *r, struct slice target)
{
    const struct reg_cluster_view *view = handler_cluster(r);
    const char *refusal = server_removal_refusal(r, view, server_removal_find(view, target));
    if (refusal == NULL || api_flag(r, "force")) {
        return true;
    }
    api_reply_error(r, 409, "%s To remove it anyway, use -force (?force in the API).", refusal);
    return false;
}
