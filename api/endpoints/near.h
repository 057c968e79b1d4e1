/* For api/ only: ?near=, the order of rows by the distance of their nodes.
 *
 * Rows are rendered in the order of the store and put into order afterwards, as bytes: a handler
 * calls near_begin() once, near_row() in front of each row of the open array, near_end() before it
 * closes it. Without ?near=, or for a node without coordinates, nothing happens. */
#ifndef API_ENDPOINTS_NEAR_H_
#define API_ENDPOINTS_NEAR_H_

#include "api/http/endpoint.h"
#include "registry/catalog/coord.h"

struct near {
    struct reg_reader *rd;
    bool active;
    bool remote; /* set before near_row(): the row follows all rows that are not remote */
    struct reg_coord_set from;
    struct buf rows; /* struct near_row each, private */
    struct slice last_node;
    double last_distance;
};

/* Inside a bracket of the reader, as all of them. */
void near_begin(struct near *n, struct api_req *r);
void near_row(struct near *n, const struct buf *out, struct slice node);
/* Frees what @n holds; marks @out as failed when there is no memory to sort. */
void near_end(struct near *n, struct buf *out);

/* Writes the array for @list, whose `render` calls near_row(), and ends @n. A service of a peer has
 * no instances. Set @renders_all if an element depends on the caller's address or on other
 * instances, so that no earlier list can be updated. */
void near_render_instances(struct near *n,
                           struct api_req *r,
                           const struct api_instance_list *list,
                           bool renders_all,
                           struct buf *out);

#endif
