/* Warnings about flags and arguments that an `acl` command accepts but does not use. They are not
 * errors, so that existing scripts keep working. No value is printed, because it may be a secret.
 */
#include "cli/acl/acl.h"

static bool flag_is_given(const struct flag *flag, const void *values)
{
    const void *field = (const char *)values + flag->at;
    if (flag->kind == FLAG_LIST) {
        return ((const struct flag_list *)field)->n > 0;
    }
    return flag->kind == FLAG_BOOL ? *(const bool *)field : *(const char *const *)field != NULL;
}

bool acl_warn_of_unused_input(struct cli_call *call, struct http_flag_values *http)
{
    const struct cli_command *command = call->command;
    (void)http;
    for (const struct flag *flag = command->flags; flag->name != NULL; flag++) {
        const bool is_alias = flag != command->flags && flag[-1].at == flag->at;
        if (flag->help == NULL && !is_alias && flag_is_given(flag, call->values)) {
            (void)cli_error("Warning: the option -%s does not apply to `%s %s`", flag->name,
                            call->program, command->name);
        }
    }
    if (call->n_args > 0) {
        (void)cli_error(
            "Warning: `%s %s` takes only options, and ignores the first other word and everything "
            "after it; put quotes around a value that contains spaces",
            call->program, command->name);
    }
    return true;
}
