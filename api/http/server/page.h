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

/* Returns true if @r is a browser's request for a page. Its redirects are relative, so that they
 * keep a path prefix that a proxy has removed. Other clients get Consul's absolute paths. */
bool page_is_navigation(const struct request *r);
/* Appends the relative reference from a URL to the directory in which its last part, @path, starts.
 * For "a/b/c", that is "./../../". */
void page_add_parents(struct buf *out, struct slice path);

#endif
