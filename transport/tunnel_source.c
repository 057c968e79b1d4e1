#include "transport/tunnel_source.h"

int tunnel_source_open(struct tunnel_source *source,
                       struct reg_tunnel_req *request,
                       enum reg_tunnel_kind kind,
                       struct reg_reply reply)
{
    *request = (struct reg_tunnel_req){.reply = reply, .kind = kind};
    list_init(&request->reply.link);
    if (source->federation != NULL) {
        memcpy(request->datacenter, source->datacenter.name, sizeof request->datacenter);
        return source->federation->open_tunnel(source->federation, request);
    }
    return source->client != NULL ? source->client->open_tunnel(source->client, request)
                                  : source->dial(source, request);
}

uint64_t tunnel_source_generation(struct tunnel_source *source)
{
    if (source->client != NULL) {
        return source->client->status(source->client).generation;
    }
    struct reg_datacenter now = {.why = "it was removed"};
    source->is_removed =
        !source->federation->find(source->federation, slice_str(source->datacenter.name), &now);
    source->datacenter.generation = now.generation;
    memcpy(source->datacenter.why, now.why, sizeof now.why);
    return now.generation;
}
