/* The state.bin of a Consul snapshot. Every row of the import must be one that a restore accepts,
 * and the result must not depend on the size of the pieces or on the pass. */
#include <assert.h>

#include "api/migration/consul_import.h"
#include "api/migration/consul_survey.h"
#include "registry/snapshot/snapshot.h"
#include "tests/fuzz/quiet.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct pass {
    struct consul_survey survey;
    struct state_header header;
    uint64_t rows;
    int status;
};

static int on_header(void *arg, const struct state_header *header, struct slice body)
{
    struct pass *pass = arg;
    const struct state_visitor survey = consul_survey_visitor(&pass->survey);
    pass->header = *header;
    assert(reg_snapshot_check_header(header, NULL) == 0);
    return survey.header(survey.arg, header, body);
}

static int on_row(void *arg, unsigned table, struct slice key, struct slice value)
{
    struct pass *pass = arg;
    const struct state_visitor survey = consul_survey_visitor(&pass->survey);
    assert(table > 0 && table <= pass->header.n_tables);
    assert(key.len > 0 && key.len <= STATE_KEY_MAX);
    assert(reg_snapshot_check_row(pass->header.tables[table - 1], key, value) == 0);
    pass->rows++;
    return survey.row(survey.arg, table, key, value);
}

static void run_pass(struct consul_import *import, struct slice in, size_t step, struct pass *pass)
{
    const struct state_visitor visitor = {on_header, on_row, pass};
    const struct archive_consul_state *state = consul_import_begin(import, &visitor);
    const struct archive_meta meta = {.index = 1};
    struct errmsg e;
    struct buf text = BUF_INIT;
    struct json out = json_to(&text);
    for (size_t at = 0; at < in.len; at += step) {
        state->feed(state->arg, slice_of(in.p + at, in.len - at < step ? in.len - at : step));
    }
    pass->status = state->end(state->arg, &meta, &e);
    consul_survey_report(&pass->survey, consul_import_report(import));
    consul_report_render(consul_import_report(import), &out);
    consul_survey_fini(&pass->survey);
    buf_fini(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice in = slice_of((const char *)data, size);
    const struct consul_import_options options = {
        .skip_unknown = true, .now_ns = 1000000000, .datacenter = "dc1"};
    struct pass whole = {.rows = 0};
    struct pass pieces = {.rows = 0};
    quiet();
    struct consul_import *import = consul_import_new(&options);
    assert(import != NULL);
    run_pass(import, in, size + 1, &whole);
    run_pass(import, in, 1 + size % 7, &pieces);
    assert(whole.status == pieces.status);
    assert(whole.rows == pieces.rows);
    consul_import_free(import);
    return 0;
}
