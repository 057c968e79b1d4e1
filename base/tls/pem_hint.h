/* Explanations for PEM files that OpenSSL cannot read. Its own errors, such as "no start line", do
 * not name the cause. This module does not decide whether a file is accepted. */
#ifndef BASE_TLS_PEM_HINT_H_
#define BASE_TLS_PEM_HINT_H_

enum pem_content { PEM_CONTENT_CERTIFICATE, PEM_CONTENT_KEY };

/* Reads the file at @path, which should contain @expected, and returns a static text to append to
 * an error message. The text starts with "; ", or is empty if no common mistake is found. It never
 * quotes the file. Runs on any thread. */
const char *pem_hint(const char *path, enum pem_content expected);

#endif
