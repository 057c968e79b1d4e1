/* Looks at the first bytes for the encoding, then at the text around each BEGIN marker. */
#include "base/tls/pem_hint.h"

#include <string.h>
#include <sys/stat.h>

#include "base/text/text_file.h"

enum { INSPECTED_SIZE_MAX = 1024 * 1024 };

#define BEGIN "-----BEGIN "

static bool pem_contains(struct slice text, const char *part)
{
    return memmem(text.p, text.len, part, strlen(part)) != NULL;
}

static const char *encoding_hint(struct slice text)
{
    if (text.len == 0) {
        return "; the file is empty";
    }
    if (pem_contains(text, BEGIN)) {
        return "";
    }
    /* DER starts with the tag of a SEQUENCE, followed by a length or by the tag of a version. */
    if (text.len > 2 && text.p[0] == 0x30 && ((text.p[1] & 0x80) != 0 || text.p[2] == 0x02)) {
        return "; the file is binary (DER or PKCS #12): convert it to PEM with openssl";
    }
    if (text_file_is_utf16(text)) {
        return "; the file is in UTF-16: save it as ASCII or UTF-8";
    }
    if (memchr(text.p, '\0', text.len) != NULL) {
        return "; the file is not UTF-8 text (it may be UTF-16 without a byte order mark): save "
               "it as ASCII or UTF-8";
    }
    if (slice_starts(text, SLICE_LIT("LS0tLS1CRUdJTi"))) {
        return "; the whole file is encoded in base64: decode it with base64 -d";
    }
    return "; the file has no -----BEGIN line: use a file in PEM format";
}

static const char *layout_hint(struct slice text)
{
    if (pem_contains(text, "-----" BEGIN)) {
        return "; two PEM blocks are joined on one line: add a newline before -----BEGIN";
    }
    if (pem_contains(text, " " BEGIN) || pem_contains(text, "\t" BEGIN)) {
        return "; a PEM block is indented: remove the white space at the start of its lines";
    }
    if (pem_contains(text, "-----\\n")) {
        return "; the file contains \\n in place of line breaks: replace each with a newline";
    }
    if (pem_contains(text, "-----\r") && !pem_contains(text, "\r\n")) {
        return "; the lines end with CR alone: save the file with LF or CRLF line endings";
    }
    if (!pem_contains(text, "-----END ")) {
        return "; the file has no -----END line: it may be truncated";
    }
    return "";
}

static const char *content_hint(struct slice text, enum pem_content expected)
{
    const bool has_key = pem_contains(text, "PRIVATE KEY-----");
    const bool has_certificate = pem_contains(text, "CERTIFICATE-----");
    if (expected == PEM_CONTENT_KEY && !has_key && has_certificate) {
        return "; the file contains a certificate, but no private key";
    }
    if (expected == PEM_CONTENT_CERTIFICATE && !has_certificate && has_key) {
        return "; the file contains a private key, but no certificate";
    }
    return "";
}

const char *pem_hint(const char *path, enum pem_content expected)
{
    struct stat status;
    if (stat(path, &status) != 0 || S_ISFIFO(status.st_mode)) {
        return ""; /* OpenSSL has already emptied a pipe */
    }
    struct buf bytes = BUF_INIT;
    const int rc = file_read(path, INSPECTED_SIZE_MAX, FILE_NO_WAIT, &bytes, NULL);
    const char *hint = "";
    if (rc == 0 || rc == E_TOOBIG) {
        const struct slice text = buf_slice(&bytes);
        hint = encoding_hint(text);
        hint = hint[0] == '\0' ? layout_hint(text) : hint;
        hint = hint[0] == '\0' ? content_hint(text, expected) : hint;
    }
    text_file_wipe(&bytes); /* it may hold a private key */
    return hint;
}
