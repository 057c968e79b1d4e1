/* Each refresh reads the token file, which costs little more than stat() and cannot miss a change.
 * TLS files are expensive to parse, so tls_identity_refresh() compares their metadata first. */
#include "base/net/credentials.h"

#include <ctype.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/text/text_file.h"

enum { TOKEN_FILE_MAX = 64 * 1024 };

#define WHITESPACE " \t\r\n"
#define UUID_PATTERN "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"

struct credentials {
    atomic_uint refs;
    enum credentials_format format;
    char *token_file; /* NULL if the token cannot change */
    struct tls_identity *tls;
    bool owns_tls;
    /* It is held while the file is read, so that an older token cannot replace a newer one. */
    pthread_mutex_t lock;
    char *token;               /* NULL: none */
    atomic_uint token_version; /* the number of changes of `token` */
    struct errmsg token_error; /* the problem that was reported; empty after a success */
};

static void token_free(char *token)
{
    if (token != NULL) {
        explicit_bzero(token, strlen(token));
    }
    free(token);
}

/* Finds the token in @text. The result can be empty. */
static int token_parse(const char *text,
                       enum credentials_format format,
                       struct slice *token,
                       struct errmsg *e)
{
    *token = slice_trim(slice_str(text), WHITESPACE);
    const size_t word_len = token->len > 0 ? strcspn(token->p, WHITESPACE) : 0;
    if (format == CREDENTIALS_ACL_TOKEN) {
        token->len = word_len;
        return 0;
    }
    if (format == CREDENTIALS_BEARER && word_len != token->len) {
        return err_set(e, E_INVAL, "the file must contain one token");
    }
    for (size_t i = 0; i < token->len; i++) {
        if ((unsigned char)token->p[i] < ' ') {
            return err_set(e, E_INVAL, "the file must contain one line of text");
        }
    }
    return 0;
}

/* Returns true if @text is a UUID or the beginning of one. */
static bool starts_like_uuid(const char *text)
{
    for (size_t i = 0; text[i] != '\0'; i++) {
        const bool is_digit = isxdigit((unsigned char)text[i]) != 0;
        if (i == strlen(UUID_PATTERN) || (UUID_PATTERN[i] == '-' ? text[i] != '-' : !is_digit)) {
            return false;
        }
    }
    return true;
}

/* Returns true if the file content @text is the beginning of a successor of @previous. Only UUIDs
 * have a known length. Any other partial token is used until the next refresh. */
static bool token_is_incomplete(const char *text, const char *previous)
{
    return previous != NULL && strlen(previous) == strlen(UUID_PATTERN) &&
           starts_like_uuid(previous) && strlen(text) < strlen(UUID_PATTERN) &&
           starts_like_uuid(text);
}

static int credentials_set_token(struct credentials *credentials,
                                 struct slice token,
                                 struct errmsg *e)
{
    char *copy = token.len > 0 ? strndup(token.p, token.len) : NULL;
    if (token.len > 0 && copy == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    if (!slice_eq(token, slice_str(credentials->token != NULL ? credentials->token : ""))) {
        atomic_fetch_add(&credentials->token_version, 1);
    }
    token_free(credentials->token);
    credentials->token = copy;
    return 0;
}

/* Replaces the token with the content of @path. After an error the token is unchanged. A refresh
 * passes FILE_NO_WAIT in @options, so that it cannot wait for the writer of a pipe. */
static int credentials_load_token(struct credentials *credentials,
                                  const char *path,
                                  unsigned options,
                                  struct errmsg *e)
{
    const bool is_first_acl_token =
        credentials->format == CREDENTIALS_ACL_TOKEN && credentials->token == NULL;
    struct buf text = BUF_INIT;
    struct slice token = slice_of(NULL, 0);
    int rc = text_file_read(path, TOKEN_FILE_MAX, options, &text, e);
    buf_add_char(&text, '\0');
    rc = rc == 0 && !buf_ok(&text) ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM)) : rc;
    const char *content = rc == 0 ? text.p : "";
    rc = rc == 0 ? token_parse(content, credentials->format, &token, e) : rc;
    /* Scripts name /dev/null to make anonymous requests. It cannot be empty by mistake. */
    const bool may_be_empty = is_first_acl_token && strcmp(path, "/dev/null") == 0;
    if (rc == 0 && token.len == 0 && !may_be_empty) {
        rc = err_set(e, E_INVAL, "the file is empty%s",
                     is_first_acl_token ? "; write a token to it, or use no token file" : "");
    } else if (rc == 0 && token_is_incomplete(content, credentials->token)) {
        rc = err_set(e, E_INVAL, "the token is incomplete");
    }
    rc = rc == 0 ? credentials_set_token(credentials, token, e) : rc;
    text_file_wipe(&text);
    if (rc != 0) {
        err_prefix(e, "Error loading %s file '%s'",
                   credentials->format == CREDENTIALS_API_KEY ? "key" : "token", path);
    }
    return rc;
}

static int credentials_init_token(struct credentials *credentials,
                                  const struct credentials_settings *settings,
                                  struct errmsg *e)
{
    const char *token = settings->token;
    if (token != NULL) {
        /* A Kubernetes Secret that was created from a file ends with a line break. */
        const size_t len = strcspn(token, "\r\n");
        if (token[len + strspn(token + len, "\r\n")] != '\0') {
            return err_set(e, E_INVAL, "the token contains a line break");
        }
        return credentials_set_token(credentials, slice_of(token, len), e);
    }
    if (settings->token_file == NULL) {
        return 0;
    }
    struct stat status;
    if (stat(settings->token_file, &status) != 0 || S_ISREG(status.st_mode)) {
        credentials->token_file = strdup(settings->token_file);
        if (credentials->token_file == NULL) {
            return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        }
    }
    const int rc = credentials_load_token(credentials, settings->token_file, 0, e);
    return settings->token_may_be_late && credentials->token_file != NULL ? 0 : rc;
}

int credentials_new(struct credentials **out,
                    const struct credentials_settings *settings,
                    struct errmsg *e)
{
    struct credentials *credentials = calloc(1, sizeof *credentials);
    if (credentials == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    atomic_init(&credentials->refs, 1);
    (void)pthread_mutex_init(&credentials->lock, NULL); /* it fails only for attributes */
    credentials->format = settings->format;
    credentials->tls = settings->borrowed_tls;
    int rc = credentials_init_token(credentials, settings, e);
    if (rc == 0 && credentials->tls == NULL && settings->tls != NULL) {
        rc = tls_identity_new(&credentials->tls, settings->tls, e);
        credentials->owns_tls = rc == 0;
    }
    if (rc != 0) {
        credentials_unref(credentials);
        return rc;
    }
    *out = credentials;
    return 0;
}

struct credentials *credentials_ref(struct credentials *credentials)
{
    if (credentials != NULL) {
        atomic_fetch_add(&credentials->refs, 1);
    }
    return credentials;
}

void credentials_unref(struct credentials *credentials)
{
    if (credentials == NULL || atomic_fetch_sub(&credentials->refs, 1) != 1) {
        return;
    }
    if (credentials->owns_tls) {
        tls_identity_free(credentials->tls);
    }
    token_free(credentials->token);
    free(credentials->token_file);
    (void)pthread_mutex_destroy(&credentials->lock); /* no other reference exists */
    free(credentials);
}

int credentials_refresh_token(struct credentials *credentials, struct errmsg *e)
{
    if (credentials->token_file == NULL) {
        return 0;
    }
    struct errmsg error = {""};
    pthread_mutex_lock(&credentials->lock);
    const int rc =
        credentials_load_token(credentials, credentials->token_file, FILE_NO_WAIT, &error);
    const bool is_new = strcmp(error.text, credentials->token_error.text) != 0;
    const bool has_token = credentials->token != NULL;
    credentials->token_error = error;
    pthread_mutex_unlock(&credentials->lock);
    if (rc == 0 || !is_new) {
        return 0;
    }
    if (!has_token) {
        return err_set(e, rc, "%s", error.text);
    }
    return err_set(e, rc, "keeping the previous %s: %s",
                   credentials->format == CREDENTIALS_API_KEY ? "key" : "token", error.text);
}

int credentials_refresh(struct credentials *credentials, struct errmsg *e)
{
    struct errmsg token_error = {""};
    struct errmsg tls_error = {""};
    bool changed = false;
    const int token_rc = credentials_refresh_token(credentials, &token_error);
    const int tls_rc =
        credentials->owns_tls ? tls_identity_refresh(credentials->tls, &changed, &tls_error) : 0;
    if (tls_rc != 0) {
        return err_set(e, tls_rc,
                       "%s%scannot read the new certificates, keeping the previous ones: %s",
                       token_error.text, token_rc != 0 ? "; " : "", tls_error.text);
    }
    return token_rc != 0 ? err_set(e, token_rc, "%s", token_error.text) : 0;
}

bool credentials_add_token(struct credentials *credentials,
                           const char *prefix,
                           const char *suffix,
                           struct buf *out)
{
    pthread_mutex_lock(&credentials->lock);
    const bool has_token = credentials->token != NULL;
    if (has_token) {
        buf_add_str(out, prefix);
        buf_add_str(out, credentials->token);
        buf_add_str(out, suffix);
    }
    pthread_mutex_unlock(&credentials->lock);
    return has_token;
}

bool credentials_has_token(struct credentials *credentials)
{
    pthread_mutex_lock(&credentials->lock);
    const bool has_token = credentials->token != NULL;
    pthread_mutex_unlock(&credentials->lock);
    return has_token;
}

unsigned credentials_token_version(struct credentials *credentials)
{
    return atomic_load(&credentials->token_version);
}

struct tls_identity *credentials_tls(const struct credentials *credentials)
{
    return credentials->tls;
}
