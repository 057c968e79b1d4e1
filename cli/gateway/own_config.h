/* Combines a generated APISIX or Kong configuration with the operator's own file.
 *
 * Lists with the same name, such as `routes`, are joined. A file that cannot be merged without
 * losing an entry is an error. */
#ifndef CLI_GATEWAY_OWN_CONFIG_H_
#define CLI_GATEWAY_OWN_CONFIG_H_

#include "base/buf.h"
#include "base/err.h"

/* Return true if configurations in @format can be merged. */
bool own_config_supports(const char *format);

/* Merge the text @own into @generated, which is JSON or the format apisix-yaml. Returns 0, or
 * E_INVAL or E_NOMEM and leaves @generated unchanged. Pure. */
int own_config_merge_text(struct slice own, struct buf *generated, struct errmsg *e);
/* Like own_config_merge_text(), for the file @path. Does nothing if @path is NULL. */
int own_config_merge(const char *path, struct buf *generated, struct errmsg *e);

#endif
