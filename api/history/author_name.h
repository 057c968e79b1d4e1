/* For api/console/ only: whose doing a change was, as people say it.
 *
 * By the name of the token, for those who may read ACLs; else by the service that is alone at the
 * client's address; else by that address. Empty: the cluster's, such as a prober's. Call it while
 * the reader shows the time of the change: names are those of then. It lives as long as @r. */
#ifndef API_HISTORY_AUTHOR_NAME_H_
#define API_HISTORY_AUTHOR_NAME_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"
#include "registry/history/author.h"

bool author_tokens_are_visible(const struct api_req *r);
struct slice author_name(struct api_req *r, const struct reg_author *by);
/* A loopback address says nothing without its machine: the server that was asked; else empty. */
struct slice author_server(const struct reg_author *by);
/* Return author_server() if the caller can read that node, or else an empty slice. */
struct slice author_visible_server(const struct api_req *r, const struct reg_author *by);
/* The members By, Address, Accessor (for those who may read ACLs), Server and Note, but for those
 * that are empty. */
void author_write(struct api_req *r, const struct reg_author *by, struct json *j);

#endif
