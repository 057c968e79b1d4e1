/* The rules of `http_config` in the form that the HTTP servers use. For finish.c and its tests. */
#ifndef AGENT_CONFIG_HTTP_ACCESS_H_
#define AGENT_CONFIG_HTTP_ACCESS_H_

#include "base/err.h"

struct config;

/* Fill in c->http_access, in the configuration's memory. E_INVAL: @e names the key. */
int http_access_finish(struct config *c, struct errmsg *e);

#endif
