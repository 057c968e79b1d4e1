/* Parses the values of flags that the gateway commands share. */
#include "cli/gateway/gateway_flags.h"

#include <stdlib.h>

#include "base/duration.h"
#include "cli/command.h"

enum { AFTER_DEFAULT_S = 300, DAY_S = 86400 };

unsigned gateway_flag_seconds(const char *name, const char *text, unsigned default_s)
{
    const int64_t s_ns = 1000000000;
    int64_t ns = default_s * s_ns;
    if (text != NULL &&
        (duration_parse(slice_str(text), &ns) != 0 || ns < s_ns || ns > DAY_S * s_ns)) {
        (void)cli_error("-%s must be a duration from 1s to 24h, not \"%s\"", name, text);
        return 0;
    }
    return (unsigned)(ns / s_ns);
}

bool gateway_flag_share(const char *share, const char *after, struct hold_policy *policy)
{
    char *end = NULL;
    const unsigned long percent = share == NULL ? 0 : strtoul(share, &end, 10);
    const bool valid = share == NULL || (end != share && percent >= 1 && percent <= 99 &&
                                         (*end == '\0' || strcmp(end, "%") == 0));
    if (!valid) {
        (void)cli_error("-share must be from 1%% to 99%%, not \"%s\"", share);
        return false;
    }
    policy->percent = (unsigned)percent;
    policy->after_s = gateway_flag_seconds("after", after, AFTER_DEFAULT_S);
    return policy->after_s > 0;
}
