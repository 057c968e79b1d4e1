/* The token cache compiles the rules, and agents with equal permissions share them. */
#include "cluster/server/publisher_rights.h"

#include <openssl/crypto.h>

#include "base/clock.h"

static void publisher_rights_erase_secrets(struct publisher_rights *rights)
{
    if (rights->secrets.len > 0) {
        OPENSSL_cleanse(rights->secrets.p, rights->secrets.len);
    }
    buf_fini(&rights->secrets);
}

void publisher_rights_fini(struct publisher_rights *rights)
{
    publisher_rights_erase_secrets(rights);
    for (unsigned i = 0; i < PUBLISHER_TOKENS; i++) {
        acl_who_unref(rights->tokens[i].who);
        rights->tokens[i].who = NULL;
    }
}

void publisher_rights_set(struct publisher_rights *rights, const struct agent_tokens *tokens)
{
    const struct slice secrets[PUBLISHER_TOKENS] = {tokens->agent, tokens->fallback, tokens->dns,
                                                    SLICE_LIT("anonymous")};
    publisher_rights_erase_secrets(rights);
    for (unsigned i = 0; i < PUBLISHER_TOKENS; i++) {
        /* An empty secret would select this server's default token. */
        if (secrets[i].len > 0 && secrets[i].len <= ACL_SECRET_MAX) {
            buf_put_bytes(&rights->secrets, secrets[i]);
        }
    }
}

bool publisher_rights_resolve(struct publisher_rights *rights, struct acl_book *book)
{
    const bool unrestricted = book == NULL || !acl_book_mode(book).on;
    bool changed = unrestricted != rights->unrestricted;
    rights->unrestricted = unrestricted;
    struct rd secrets = rd_of(buf_slice(&rights->secrets));
    for (unsigned i = 0; i < PUBLISHER_TOKENS; i++) {
        const struct slice secret = rd_bytes(&secrets);
        struct acl_who *who = NULL;
        if (!unrestricted && secret.len > 0) {
            (void)acl_book_find(book, secret, clock_wall_ns(), &who); /* NULL on an error */
        }
        if (who != rights->tokens[i].who) {
            changed = true;
            rights->tokens[i].reads_all_nodes =
                who != NULL && acl_check_all(who->acl, ACL_NODE, ACL_READ);
        }
        acl_who_unref(rights->tokens[i].who);
        rights->tokens[i].who = who;
    }
    return changed;
}

int64_t publisher_rights_expiry_ns(const struct publisher_rights *rights)
{
    int64_t first_ns = INT64_MAX;
    for (unsigned i = 0; i < PUBLISHER_TOKENS; i++) {
        const struct acl_who *who = rights->tokens[i].who;
        if (who != NULL && who->expires_ns != 0 && who->expires_ns < first_ns) {
            first_ns = who->expires_ns;
        }
    }
    return first_ns;
}

static bool publisher_reads_services(const struct acl *acl, const struct reg_export *records)
{
    for (struct rd in = rd_of(buf_slice(&records->services)); rd_left(&in) > 0;) {
        if (!acl_check(acl, ACL_SERVICE, rd_bytes(&in), ACL_READ)) {
            return false;
        }
    }
    return true;
}

bool publisher_rights_allow(const struct publisher_rights *rights, const struct reg_export *records)
{
    /* The agent needs REG_CACHE_SYSTEM for every request, and a token's hash proves its secret. */
    if (rights->unrestricted || records->kind == REG_CACHE_SYSTEM ||
        records->kind == REG_CACHE_TOKEN) {
        return true;
    }
    for (unsigned i = 0; i < PUBLISHER_TOKENS; i++) {
        if (rights->tokens[i].who == NULL) {
            continue;
        }
        const struct acl *acl = rights->tokens[i].who->acl;
        const bool reads_name = records->kind == REG_CACHE_NODE
                                    ? acl_check(acl, ACL_NODE, records->name, ACL_READ)
                                    : rights->tokens[i].reads_all_nodes &&
                                          acl_check(acl, ACL_SERVICE, records->name, ACL_READ);
        if (reads_name && publisher_reads_services(acl, records)) {
            return true;
        }
    }
    return false;
}
