/* For api/ only: what a browser finds at the server's address, and redirects.
 *
 * With `ui_config.enabled` "/" leads to the page (page.h). */
#ifndef API_HTTP_FRONT_H_
#define API_HTTP_FRONT_H_

#include "api/http/request/request.h"

/* Answer @r, whose path no endpoint has, if it is "/" or the page. */
bool front_answered(struct request *r);
/* Answer @r with a redirect to @path (raw), as http.Redirect: a text only for GET. 307 keeps the
 * query, and clients keep method and body; after a 301 many turn a PUT into a GET. */
void front_redirect(struct request *r, int status, struct slice path);

#endif
