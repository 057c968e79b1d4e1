/* Policies against arbitrary bytes: they are rules or are refused with a reason; checks keep to the
 * compiled rules; equal rules are found equal. */
#include <assert.h>
#include <stddef.h>
#include <stdint.h>

#include "api/acl/acl_spelling.h"
#include "registry/acl/acl_rules.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Accepted rules are stored in a spelling that the parser of stored policies reads. */
static void check_stored_spelling(struct slice text,
                                  int (*accept)(struct slice *, struct buf *, struct errmsg *))
{
    struct buf storage = BUF_INIT;
    struct acl_rules rules = ACL_RULES_INIT;
    struct errmsg e = {""};
    const int rc = accept(&text, &storage, &e);
    assert(rc == 0 ? acl_rules_parse(text, &rules, &e) == 0 : e.text[0] != '\0');
    acl_rules_fini(&rules);
    buf_fini(&storage);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice text = slice_of((const char *)data, size);
    struct acl_rules rules = ACL_RULES_INIT;
    struct errmsg e = {""};
    int rc = acl_rules_parse(text, &rules, &e);
    assert(rc == 0 || e.text[0] != '\0');
    assert(rc == 0 || acl_rules_check(text, &e) != 0);
    struct acl *a = acl_new(&rules, false);
    struct acl *b = acl_new(&rules, false);
    if (a != NULL && b != NULL) {
        assert(acl_same(a, b));
        for (size_t n = 0; n <= size && n < 32; n++) {
            struct slice name = slice_of((const char *)data + size - n, n);
            bool writes = acl_check(a, ACL_KEY, name, ACL_WRITE);
            assert(!writes || acl_check(a, ACL_KEY, name, ACL_READ));
            assert(!acl_check_tree(a, name) || writes);
        }
    }
    acl_free(a);
    acl_free(b);
    acl_rules_fini(&rules);
    check_stored_spelling(text, acl_accept_rules);
    check_stored_spelling(text, acl_accept_imported_rules);
    return 0;
}
