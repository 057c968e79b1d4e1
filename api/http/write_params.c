/* Validation of query parameters against the list in an endpoint's row. */
#include "api/http/write_params.h"

#include <string.h>

enum { SHOWN_MAX = 64 }; /* bytes of a name in an error message */

enum param_kind { PARAM_UNKNOWN, PARAM_SWITCH, PARAM_VALUE };

/* Clients add these to every request. Other code interprets them, by Consul's rules. */
static const char common_params[] =
    "dc= datacenter= token= pretty= note= ns= partition= stale= consistent=";

static enum param_kind find_param(const char *list, struct slice name)
{
    while (*list != '\0') {
        const size_t len = strcspn(list, "= ");
        if (slice_eq(slice_of(list, len), name)) {
            return list[len] == '=' ? PARAM_VALUE : PARAM_SWITCH;
        }
        list += len + strspn(list + len, "= ");
    }
    return PARAM_UNKNOWN;
}

static bool is_true(struct slice value)
{
    return value.len == 0 || find_param("1 t T true TRUE True", value) != PARAM_UNKNOWN;
}

static bool is_false(struct slice value)
{
    return find_param("0 f F false FALSE False", value) != PARAM_UNKNOWN;
}

static void describe_unknown(const char *accepted, struct slice name, struct buf *error)
{
    buf_add_str(error, "Unknown query parameter \"");
    buf_add(error, name.p, name.len < SHOWN_MAX ? name.len : SHOWN_MAX);
    buf_add_str(error, "\": this endpoint accepts ");
    while (*accepted != '\0') {
        const size_t len = strcspn(accepted, "= ");
        buf_printf(error, "%.*s, ", (int)len, accepted);
        accepted += len + strspn(accepted + len, "= ");
    }
    buf_add_str(error, "note, dc and pretty");
}

bool write_params_check(const char *accepted,
                        struct api_param *params,
                        unsigned *n,
                        struct buf *error)
{
    const bool accepts_unknown = find_param(accepted, SLICE_LIT("*")) != PARAM_UNKNOWN;
    for (unsigned i = 0; i < *n;) {
        const struct api_param param = params[i];
        const enum param_kind kind = find_param(accepted, param.name);
        if (kind == PARAM_UNKNOWN && !accepts_unknown &&
            find_param(common_params, param.name) == PARAM_UNKNOWN) {
            describe_unknown(accepted, param.name, error);
            return false;
        }
        if (kind != PARAM_SWITCH || is_true(param.value)) {
            i++;
        } else if (is_false(param.value)) {
            --*n;
            memmove(&params[i], &params[i + 1], (*n - i) * sizeof *params);
        } else {
            buf_printf(error, "Invalid value for ?%.*s: must be true or false", (int)param.name.len,
                       param.name.p);
            return false;
        }
    }
    return true;
}
