/* ACLs from the configuration: the settings and tokens of this server, kept in a file if so wished;
 * and, from the server that leads, what the cluster needs before anybody can have a token. */
#ifndef AGENT_ACL_SETUP_H_
#define AGENT_ACL_SETUP_H_

#include <limits.h>

#include "agent/settings/config.h"
#include "registry/acl/acl_mode.h"
#include "registry/cluster.h"
#include "registry/core/store.h"
#include "registry/port.h"

struct acl_setup {
    struct acl_config config;
    /* Private. */
    char tokens[PATH_MAX]; /* the file; "": the data directory is temporary */
    char reset[PATH_MAX];  /* as Consul's acl-bootstrap-reset */
};

/* @dir: the data directory; NULL: it is a temporary one, and nothing is kept there. E_INVAL, E_IO:
 * the file of the tokens cannot be used, @e says why. */
int acl_setup_init(struct acl_setup *s, const struct config *c, const char *dir, struct errmsg *e);
void acl_setup_fini(struct acl_setup *s);
/* Returns the error that acl_setup_tokens() would return, and changes nothing. */
int acl_setup_check_tokens(struct acl_setup *s, const struct config *c, struct errmsg *e);
/* Applies the persisted tokens and those of @c, and logs their conflicts. Other threads may use the
 * tokens meanwhile. For the precedence and the errors, see acl_own_reload(). */
int acl_setup_tokens(struct acl_setup *s, const struct config *c, struct errmsg *e);

/* What the configurations of all servers say: .told, some have ACLs; .all, all have; .allow, none
 * of those denies by default. */
struct acl_agreed acl_setup_agreed(const struct reg_cluster_view *v);
/* Say in the log when this server goes by what the cluster has agreed on, or against it. @others:
 * some servers have ACLs. */
void acl_setup_tell(const struct config *c, const struct acl_agreed *now, bool others);

/* On the leader, again and again: the default policy, the salt and the anonymous token; and if
 * @management, the token for it of the configuration. Proposes only what is missing. @known: what
 * was agreed on when somebody last had, which counts again where a restored state has nothing, and
 * whether all servers have ACLs now. @sealer: for the secret of that token. */
int acl_setup_cluster(const struct config *c,
                      const struct acl_sealer *sealer,
                      const struct acl_agreed *known,
                      bool management,
                      struct reg_reader *rd,
                      struct reg_proposer *proposer,
                      struct errmsg *e);

#endif
