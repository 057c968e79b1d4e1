/* The keys of a ring, and the file that keeps them: a JSON list of texts, the primary first, as
 * Consul writes it to serf/local.keyring. For transport/keyring*.c only. */
#ifndef TRANSPORT_KEYRING_FILE_H_
#define TRANSPORT_KEYRING_FILE_H_

#include "transport/keyring.h"

struct keyring_key {
    uint8_t bytes[KEYRING_KEY_MAX];
    uint8_t len;
};

struct keyring_keys {
    unsigned n;
    struct keyring_key key[KEYRING_MAX];
};

/* keyring_ssl.c: add the key that @text is; one that is there already stays where it is. E_INVAL,
 * E_FULL. */
int keyring_keys_add(struct keyring_keys *all, struct slice text, struct errmsg *e);
void keyring_key_text(const struct keyring_key *key, char text[KEYRING_TEXT]);

/* E_NOTFOUND: there is no such file; E_INVAL: it holds something else. */
int keyring_file_read(const char *path, struct keyring_keys *keys, struct errmsg *e);
/* Synced before it takes the old one's place. Makes its directory. */
int keyring_file_write(const char *path, const struct keyring_keys *keys, struct errmsg *e);
/* Like keyring_file_write(), but overwrites the file in place if the disk is full. */
int keyring_file_update(const char *path, const struct keyring_keys *keys, struct errmsg *e);

#endif
