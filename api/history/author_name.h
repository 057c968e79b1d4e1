/* For api/console/ only: whose doing a change was, as people say it.
 *
 * By the name of the token, for those who may read ACLs; else by the service that is alone at the
 * client's address; else by that address. Empty: the cluster's, such as a prober's. Call it while
 * the reader shows the time of the change: names are those of then. It lives as long as @r. */
#ifndef API_CONSOLE_WHO_H_
#define API_CONSOLE_WHO_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"
#include "registry/history/author.h"

bool who_reads_acls(const struct api_req *r);
struct slice who_did(struct api_req *r, const struct reg_author *by);
/* A loopback address says nothing without its machine: the server that was asked; else empty. */
struct slice who_machine(const struct reg_author *by);
/* Return who_machine() if the caller can read that node, or else an empty slice. */
struct slice who_visible_machine(const struct api_req *r, const struct reg_author *by);
/* The members By, Address, Accessor (for those who may read ACLs), Server and Note, but for those
 * that are empty. */
void who_write(struct api_req *r, const struct reg_author *by, struct json *j);

#endif
