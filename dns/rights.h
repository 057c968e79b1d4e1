/* What DNS may show: with ACLs on, what the token for DNS may read.
 *
 * Clients bring no token. This server's own counts for all of them (acl.tokens.dns, else the
 * default one, else the anonymous): what it may not read does not exist. One loop only. */
#ifndef DNS_RIGHTS_H_
#define DNS_RIGHTS_H_

#include "registry/acl/acl_book.h"

struct dns_rights {
    const struct acl *as; /* for reg_read_as(); NULL: everything */
    /* Private. */
    struct acl_config *config;
    struct acl_book *book;
    struct acl_who *who;
    struct acl *nobody;
    unsigned version;
};

/* @config may be NULL: ACLs are off. False: without memory; call dns_rights_fini() all the same. */
bool dns_rights_init(struct dns_rights *rights, struct reg_reader *rd, struct acl_config *config);
void dns_rights_fini(struct dns_rights *rights);
/* Look whether the token, or what it may do, has changed, or it has expired. True: @rights->as is
 * another, and what was made before does not count. */
bool dns_rights_renew(struct dns_rights *rights);

#endif
