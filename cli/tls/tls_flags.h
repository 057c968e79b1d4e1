/* Checks of the flags that several `tls` commands have. An int result is the exit status. */
#ifndef CLI_TLS_TLS_FLAGS_H_
#define CLI_TLS_TLS_FLAGS_H_

#include "base/buf.h"
#include "base/text/flags.h"

int tls_flags_check_days(uint64_t days);
/* Appends ",DNS:name" for each -additional-dnsname, and ",IP:address" for each
 * -additional-ipaddress. */
int tls_flags_add_names(struct buf *out,
                        const struct flag_list *names,
                        const struct flag_list *addresses);

#endif
