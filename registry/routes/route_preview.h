/* Previews: host names that reach the instances of one tag, whatever their share of a split.
 *
 * A preview is the value of the key "routes/<service in lower case>/_preview/<host>":
 *
 *     {"PreviewTag":"green"}
 *
 * That is also a valid key of a pinned route, so only a value with this member is a preview. The
 * merge derives its routes (route_release.c). All functions are pure. */
#ifndef REGISTRY_ROUTES_ROUTE_PREVIEW_H_
#define REGISTRY_ROUTES_ROUTE_PREVIEW_H_

#include "base/err.h"
#include "registry/routes/route.h"

#define ROUTE_PREVIEW_FOLDER "_preview/"
/* The IDs of a preview's routes are this text, a hash of the host, ":" and the original ID. */
#define ROUTE_PREVIEW_ID "preview:"

enum {
    PREVIEWS_MAX = 64, /* of one service */
    PREVIEW_HOST_MAX = 253
};

struct route_preview {
    char host[PREVIEW_HOST_MAX + 1];
    char tag[ROUTE_ID_MAX + 1];
};

/* Returns true if the entry is meant as a preview, and sets @service to a part of @key. The preview
 * can still be invalid. */
bool route_preview_is_entry(struct slice key, struct slice value, struct slice *service);
/* Parses such an entry. Returns 0, or E_INVAL with the reason in @e. */
int route_preview_parse(struct slice key,
                        struct slice value,
                        struct route_preview *out,
                        struct errmsg *e);
/* Appends the key of a preview, with @service and @host in lower case. */
void route_preview_key(struct buf *out, struct slice service, struct slice host);
/* Appends the stored value of a preview of @tag. */
void route_preview_encode(struct buf *out, struct slice tag);
/* Appends the text with which the IDs of the routes of the preview at @host start. */
void route_preview_id_prefix(struct buf *out, struct slice host);
/* Returns true if @route belongs to a preview. */
bool route_is_preview(const struct reg_route *route);
/* Returns @id without the prefix of a preview. */
struct slice route_original_id(struct slice id);

#endif
