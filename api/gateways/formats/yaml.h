/* For api/gateways/ only: JSON as YAML that small parsers read, too.
 *
 * JSON is YAML. But the parser of older APISIX takes numbers in brackets for texts, and no map in
 * brackets as an item of a list. So maps, and lists of other things than texts, are written as
 * lines with an indent. Pure. */
#ifndef API_GATEWAYS_ROUTE_YAML_H_
#define API_GATEWAYS_ROUTE_YAML_H_

#include "registry/routes/route_json.h"

/* Append the object @v as an item of a list, its lines @indent blanks further in than the dash.
 * Nests as deep as rj_parse() does. */
void route_yaml_item(struct buf *b, const struct rj_value *v, unsigned indent);

#endif
