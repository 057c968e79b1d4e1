#include "agent/settings/validate.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "agent/settings/config.h"
#include "base/duration.h"

static int validate_reject_duration(const struct setting *s, int64_t value, struct errmsg *e)
{
    struct buf text = BUF_INIT;
    duration_format(&text, s->min);
    buf_add_str(&text, " and ");
    duration_format(&text, s->max);
    buf_add_str(&text, ", not ");
    duration_format(&text, value);
    const int rc =
        err_set(e, E_INVAL, "%s: must be between %.*s", s->name, SLICE_ARGS(buf_slice(&text)));
    buf_fini(&text);
    return rc;
}

static int validate_reject_integer(const struct setting *s, long long value, struct errmsg *e)
{
    const long long min = s->min;
    const long long max = s->max;
    switch (s->wording) {
        case AS_PORT:
            return err_set(e, E_INVAL, "%s: invalid port: %lld (use 1 to %lld, or -1 for none)",
                           s->name, value, max);
        case AS_MULTIPLIER:
            return err_set(e, E_INVAL, "%s cannot be %lld. Must be between %lld and %lld", s->name,
                           value, min, max);
        case AS_FAILURE_TIMEOUT:
            return err_set(e, E_INVAL,
                           "%s: must be between %llds and %lldh, or 0s for the fastest detection, "
                           "not %gs",
                           s->name, min / CONFIG_SECOND, max / CONFIG_HOUR,
                           (double)value / (double)CONFIG_SECOND);
        default:
            if (s->type == SETTING_DURATION) {
                return validate_reject_duration(s, value, e);
            }
            return err_set(e, E_INVAL, "%s: must be between %lld and %lld, not %lld", s->name, min,
                           max, value);
    }
}

static bool validate_is_tolerated(const struct setting *s, int64_t value)
{
    return s->tolerance == TOLERATE_ANY || (s->tolerance == TOLERATE_NON_NEGATIVE && value >= 0) ||
           (s->tolerance == TOLERATE_POSITIVE && value > 0);
}

static int validate_range(const struct setting *s, struct config *c, struct errmsg *e)
{
    int64_t *value = setting_member(s, c);
    if (s->max == 0 || (*value >= s->min && *value <= s->max)) {
        return 0;
    }
    if (!validate_is_tolerated(s, *value)) {
        return validate_reject_integer(s, *value, e);
    }
    const int64_t nearest = *value > s->max ? s->max : s->min;
    const int64_t corrected = *value <= 0 && s->min > 0 ? s->initial.number : nearest;
    config_warn(c, "%s: %lld is out of range; using %lld", s->name, (long long)*value,
                (long long)corrected);
    /* A corrected 0 has the same meaning as a configured one. */
    *value = corrected == 0 && s->zero == MEANS_DEFAULT ? s->initial.number : corrected;
    return 0;
}

static int validate_integer(const struct setting *s, struct config *c, struct errmsg *e)
{
    int64_t *value = setting_member(s, c);
    if (*value == s->initial.number) {
        return 0;
    }
    if (*value > 0 && *value < s->zero_below) {
        *value = 0;
    }
    const enum setting_special if_not_positive = *value == 0 ? s->zero : s->negative;
    const enum setting_special meaning = *value > 0 ? CHECK_RANGE : if_not_positive;
    switch (meaning) {
        case CHECK_RANGE:
            return validate_range(s, c, e);
        case MEANS_ITSELF:
            break;
        case MEANS_DEFAULT:
            *value = s->initial.number;
            break;
        case MEANS_MIN:
            *value = s->min;
            break;
        case MEANS_MAX:
            *value = s->max;
            break;
    }
    return 0;
}

static int validate_rate(const struct setting *s, const struct config *c, struct errmsg *e)
{
    const double rate = *(const double *)setting_value(s, c);
    if (rate == -1 || (rate >= 0.001 && rate <= 1e9)) {
        return 0;
    }
    return err_set(e, E_INVAL,
                   "%s: must be -1 (no limit) or between 0.001 and 1e9 per second, not %g", s->name,
                   rate);
}

static int validate_reject_choice(const struct setting *s, const char *value, struct errmsg *e)
{
    char list[128] = "";
    for (size_t i = 0; i < SETTING_CHOICES_MAX && s->choices[i] != NULL; i++) {
        const bool is_last = i + 1 == SETTING_CHOICES_MAX || s->choices[i + 1] == NULL;
        const char *separator = is_last ? " or " : ", ";
        const size_t len = strlen(list);
        (void)snprintf(list + len, sizeof list - len, "%s\"%s\"", i == 0 ? "" : separator,
                       s->choices[i]); /* a longer list is truncated */
    }
    return err_set(e, E_INVAL, "%s: must be %s, not \"%s\"", s->name, list, value);
}

static int validate_choice(const struct setting *s, struct config *c, struct errmsg *e)
{
    const char **value = (const char **)setting_member(s, c);
    if (s->choices[0] == NULL || *value == NULL || (s->allows_empty && **value == '\0')) {
        return 0;
    }
    for (size_t i = 0; i < SETTING_CHOICES_MAX && s->choices[i] != NULL; i++) {
        if ((s->ignores_case ? strcasecmp : strcmp)(*value, s->choices[i]) == 0) {
            *value = s->choices[i];
            return 0;
        }
    }
    return validate_reject_choice(s, *value, e);
}

int setting_validate(const struct setting *setting, struct config *c, struct errmsg *e)
{
    switch (setting->type) {
        case SETTING_INT:
        case SETTING_DURATION:
        case SETTING_SECONDS:
            return validate_integer(setting, c, e);
        case SETTING_NUMBER:
            return setting->wording == AS_RATE ? validate_rate(setting, c, e) : 0;
        case SETTING_STRING:
            return validate_choice(setting, c, e);
        default:
            return 0;
    }
}
