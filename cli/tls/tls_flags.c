#include "cli/tls/tls_flags.h"

#include "base/net/ip.h"
#include "base/tls/certificate_name.h"
#include "cli/output.h"

enum { DAYS_MAX = 36500 };

int tls_flags_check_days(uint64_t days)
{
    return days >= 1 && days <= DAYS_MAX ? 0
                                         : cli_error("-days: must be between 1 and %d", DAYS_MAX);
}

int tls_flags_add_names(struct buf *out,
                        const struct flag_list *names,
                        const struct flag_list *addresses)
{
    for (size_t i = 0; i < names->n; i++) {
        if (!certificate_dns_name_is_valid(slice_str(names->items[i]))) {
            return cli_error(
                "-additional-dnsname: \"%s\" is not a valid DNS name, such as "
                "a.example.com or *.example.com",
                names->items[i]);
        }
        buf_printf(out, ",DNS:%s", names->items[i]);
    }
    for (size_t i = 0; i < addresses->n; i++) {
        const char *text = addresses->items[i];
        if (ip_version(slice_str(text)) == 0) {
            return cli_error("-additional-ipaddress: \"%s\" is not a valid IP address", text);
        }
        buf_printf(out, ",IP:%s", text);
    }
    return 0;
}
