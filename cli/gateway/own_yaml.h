/* For own_config.c only: inserts generated routes into the operator's YAML file for APISIX. */
#ifndef CLI_GATEWAY_OWN_YAML_H_
#define CLI_GATEWAY_OWN_YAML_H_

#include "base/buf.h"
#include "base/err.h"

/* Appends @own with the routes of @generated to @out. Returns 0, E_INVAL or E_NOMEM. Pure. */
int own_yaml_merge(struct slice own, struct slice generated, struct buf *out, struct errmsg *e);

#endif
