/* For api/ only: what a browser finds at the server's address, and redirects.
 *
 * With `ui_config.enabled` "/" leads to the page (page.h). */
#ifndef API_HTTP_FRONT_H_
#define API_HTTP_FRONT_H_

#include "api/http/request/request.h"

/* Returns the response for "/" or the web console, or NULL if @r has another path. */
struct answer *front_response(struct request *r);
/* Returns a redirect to the raw @path, as Go's http.Redirect writes it. 307 keeps the query, and
 * clients keep the method and the body. After a 301, many clients turn a PUT into a GET. */
struct answer *front_redirect(struct request *r, int status, struct slice path);

#endif
