/* Configuration files, and peers.json, once they are JSON or HCL (fuzz_hcl has that): whatever the
 * keys and values, they are taken, or refused with a reason. */
#include <assert.h>
#include <stdint.h>

#include "agent/config/loader.h"
#include "agent/recovery.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void recover(struct slice text)
{
    static const struct recover_state known = {.n_servers = 1, .servers = {{2, "a:1", true}}};
    struct recovery_set set;
    struct errmsg e = {""};
    int rc = recovery_parse_json(&set, text.p, text.len, &known, 1, "b:1", &e);
    assert(rc == 0 ? set.n > 0 : e.text[0] != '\0');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice text = slice_of((const char *)data, size);
    struct config c;
    struct errmsg e = {""};
    if (size > 0 && data[0] == '[') {
        recover(text);
        return 0;
    }
    config_init(&c, true);
    int rc = config_load_hcl(&c, text, "f", &e);
    rc = rc == 0 ? config_finish(&c, &e) : rc;
    assert(rc == 0 || e.text[0] != '\0');
    config_fini(&c);
    return 0;
}
