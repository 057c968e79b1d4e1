/* For api/ only: the page for browsers, the files of console/.
 *
 * They are part of the program, packed by gzip, so a server shows the page that belongs to it. A
 * browser asks each time whether its copy is still good (ETag), and never shows an old one. */
#ifndef API_HTTP_PAGE_H_
#define API_HTTP_PAGE_H_

#include "api/http/request/request.h"

/* Returns the file @name; "" is the page itself. What is none of them is taken for a path of
 * Consul's console, and leads to the page, which knows what is meant. */
struct answer *page_answer(struct request *r, struct slice name);

#endif
