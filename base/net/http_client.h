/* A blocking HTTP/1.1 client. Each request uses a new connection.
 *
 * A client has a list of addresses (http_failover.h) and credentials (credentials.h), which it
 * refreshes before each connection. It waits 10 s for a connection and 120 s for progress, so it
 * must not run on an event loop. One thread at a time may use a client; see http_client_copy(). */
#ifndef BASE_HTTP_CLIENT_H_
#define BASE_HTTP_CLIENT_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/net/credentials.h"
#include "base/net/http_address.h"
#include "base/net/http_socket.h"
#include "base/net/proxy.h"
#include "base/tls/tls_identity.h"

enum { HTTP_ANSWER_MAX = 512 * 1024 * 1024 };

/* The settings of a client. The command line fills them from its flags (cli/http_options.h). */
struct http_flag_values {
    const char *address;
    const char *token;
    const char *token_file;
    const char *ca_file;
    const char *ca_path;
    const char *client_cert;
    const char *client_key;
    const char *tls_server_name;
    const char *datacenter;
    bool stale;
    const char *at; /* reads return the state at this time */
    /* The following fields have no flag. */
    bool plain; /* ignore CONSUL_HTTP_SSL, CONSUL_HTTP_AUTH and the proxy variables */
    /* Either of these replaces the TLS files above and their variables. */
    const struct tls_settings *tls_files;
    struct tls_identity *tls; /* borrowed; its owner refreshes it */
};

enum { HTTP_ADDRESSES_MAX = 16 };

/* The addresses of a client, and the state of its server selection. */
struct http_addresses {
    unsigned n;
    unsigned at;           /* the position at which the next request starts */
    char ip[HTTP_IP_SIZE]; /* the IP address of that host to prefer; empty: none */
    bool warned;           /* a failure was reported, and no server has responded since */
    const char *warning;   /* about the environment; the first request prints it */
    struct proxies proxies;
    struct http_address items[HTTP_ADDRESSES_MAX];
};

/* The caller may set every field after `credentials`. Strings are borrowed, and may be NULL. */
struct http_client {
    struct http_addresses *to;       /* owned */
    struct credentials *credentials; /* one reference */
    const char *tls_name;            /* the name in the server's certificate; NULL: the host's */
    const char *token;               /* replaces the token of the credentials */
    const char *token_prefix;        /* of the token's header line; NULL: "X-Consul-Token: " */
    const char *datacenter;          /* NULL: the agent's */
    bool stale;
    const char *at;      /* NULL: now */
    const char *headers; /* further header lines, each with CR LF */
    size_t response_max; /* bytes of a body that is kept; 0: HTTP_ANSWER_MAX */
    /* After a request has exceeded either limit, the next request starts with another server. */
    int progress_s;       /* time without progress; 0: 120 */
    uint64_t deadline_ms; /* monotonic; an incomplete request then fails with E_TIMEOUT; 0: none */
    int connect_s;        /* for each IP address; 0: 10 s, or 3 s if a probe may follow */
    /* Returns a remedy that is appended to the message of a failed request. May be NULL. */
    const char *(*hint)(int rc, const char *error);
    /* Prints a line about a failed server. NULL disables the probes of http_failover.h. */
    int (*warn)(const char *format, ...) __attribute__((format(printf, 1, 2)));
    /* Receives each error of credentials_refresh(), on the thread of the request. May be NULL. */
    void (*on_credentials_error)(const char *message);
    bool consul_errors; /* see http_status_label() */
    bool long_running;  /* a request to a silent server always fails, and the caller repeats it */
    /* Called after each `idle_ms` without progress. If it returns true, the request fails with
     * E_CANCELED. May be NULL. */
    bool (*is_canceled)(void *arg);
    void *cancel_arg;
    int idle_ms; /* 0: 1000 */
};

/* The reasons why a list is incomplete. Each string is empty if its header is absent. */
struct http_rights {
    char missing[256]; /* X-Acl-Missing-Rule: the token needs this rule to see any result */
    char filtered[8];  /* X-Consul-Results-Filtered-By-ACLs */
    char since[40];    /* X-Rollcall-Since: the start of the retained history */
    char cut[40];      /* X-Rollcall-Cut: older history was not searched */
};

enum { HTTP_HASH_SIZE = 24 };

struct http_answer {
    int status;
    bool has_base64_keys;      /* the server has applied ?base64-keys */
    uint64_t index;            /* X-Consul-Index; 0 if it is absent */
    char hash[HTTP_HASH_SIZE]; /* X-Consul-Contenthash */
    struct buf body;
    bool is_historical; /* the server has applied ?at */
    struct http_rights rights;
    char known_leader[8];   /* X-Consul-Knownleader */
    char last_contact[24];  /* X-Consul-Lastcontact, in milliseconds */
    char warnings[1100];    /* X-Definition-Warnings; truncated to fit */
    char route_errors[300]; /* X-Route-Errors */
    char route_lossy[3000]; /* X-Route-Lossy */
    char retry_after[16];   /* Retry-After */
    char cure[300];         /* storage for http_cure() */
    /* Private. */
    bool streamed; /* the transfer has received a part of the body */
    const struct http_transfer *transfer;
};

/* Creates a client for an agent. A flag takes precedence over its variable, and the default address
 * is localhost:8500. Returns an error with @e if a setting or a file is invalid. */
int http_client_init(struct http_client *client,
                     const struct http_flag_values *flags,
                     struct errmsg *e);
/* Creates a client for a server that is not an agent. The default port of @url is 80 or 443. The
 * client ignores the environment. @credentials may be NULL, unless the scheme is https. */
int http_client_init_url(struct http_client *client,
                         struct slice url,
                         const struct credentials_settings *credentials,
                         struct errmsg *e);
/* Creates a client for another thread, with the fields of @from, its own server selection and
 * shared credentials. No other thread may use @from during the call. Either client may be finished
 * first. Returns 0 or E_NOMEM. */
int http_client_copy(struct http_client *to, const struct http_client *from, struct errmsg *e);
/* It also accepts a zeroed client, and one whose creation failed. */
void http_client_fini(struct http_client *client);

/* Refreshes the credentials, and reports an error. Only a caller that opens its own connections
 * needs it. Any thread may call it. */
void http_client_refresh(const struct http_client *client);

/* Sends @method to the escaped @path with @body, and waits for the response. It adds the parameters
 * for `datacenter`, `stale` and `at`. The caller frees the body of @answer with buf_fini().
 *
 * A failed request is repeated at the next address, unless it is a write that may have arrived.
 * Returns 0 for any HTTP status. Otherwise @e has the text that Go's client would have. */
int http_call(const struct http_client *client,
              const char *method,
              const char *path,
              struct slice body,
              struct http_answer *answer,
              struct errmsg *e);

/* Returns the words that precede a status code in an error message: "HTTP", or with
 * client->consul_errors Consul's text, which scripts search for. */
const char *http_status_label(const struct http_client *client);

/* Like http_call(), but every status other than 200 is E_INVAL with the text
 * "HTTP 500 (body)". See http_status_label(). */
int http_call_ok(const struct http_client *client,
                 const char *method,
                 const char *path,
                 struct slice body,
                 struct http_answer *answer,
                 struct errmsg *e);

/* Appends the URL of the current agent, such as "https://10.0.0.1:8501". It appends nothing for a
 * unix socket. */
void http_client_url(const struct http_client *client, struct buf *out);

/* Returns ": " and a remedy for an error response, or "" if none is known. */
const char *http_cure(struct http_answer *answer);

/* Streams a body that is too large for memory, in either direction. */
struct http_transfer {
    /* Writes up to @room bytes of the request's body to @to. Returns their number, which is at
     * least 1, or an error that aborts the request. NULL: there is no body. */
    int (*next)(void *arg, char *to, size_t room);
    uint64_t size; /* of the request's body */
    /* Receives a piece of a 200 response's body. An error aborts the request. NULL: the body is
     * kept. */
    int (*take)(void *arg, struct slice piece);
    /* Called after each second without data. If it is set, `progress_s` does not apply. */
    void (*idle)(void *arg);
    void *arg;
    /* Receives the Location header of the response, whatever its status. May be NULL. */
    struct buf *location;
};
/* Returns the errors of http_call_ok() and of @transfer. After an error the body is empty. */
int http_transfer(const struct http_client *client,
                  const char *method,
                  const char *path,
                  const struct http_transfer *transfer,
                  struct http_answer *answer,
                  struct errmsg *e);

/* Appends @text as the end of a path, after a slash. A slash stays unescaped unless a server would
 * remove it. */
void http_escape_path(struct buf *out, struct slice text);
/* Appends @text as one query value. */
void http_escape_query(struct buf *out, struct slice text);

#endif
