#include "api/gateways/route_render.h"

void route_render(struct api_req *r,
                  const struct route_format *format,
                  const struct route_table *table,
                  struct buf *out)
{
    struct render_options options;
    struct gateway_plan plan;
    (void)render_options_parse(r, format, &options); /* they are valid */
    const int rc = gateway_plan_build(&plan, r, table, format, &options);
    if (rc == 0) {
        format->render(&plan, out);
    }
    if (rc != 0 || !buf_ok(plan.scratch) || !buf_ok(&plan.lossy.text)) {
        out->failed = true;
    } else if (plan.lossy.text.len > 0) {
        api_set_header(r, "X-Route-Lossy", api_copy(r, buf_slice(&plan.lossy.text)));
    }
    gateway_plan_fini(&plan);
}
