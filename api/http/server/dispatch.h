/* Leads each request from its connection to its handler, or to another server. */
#ifndef API_HTTP_SERVER_DISPATCH_H_
#define API_HTTP_SERVER_DISPATCH_H_

#include "api/http/request/request.h"

extern const struct exchange_handler dispatch_handler;

#endif
