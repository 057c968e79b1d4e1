/* Each request uses a new connection and reads the token file, because the kubelet rotates it. */
#include "cli/kubernetes/kube_api.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/net/url.h"
#include "base/text.h"
#include "cli/input.h"

#define SERVICE_ACCOUNT "/var/run/secrets/kubernetes.io/serviceaccount/"

static int kube_api_open(struct kube_api *api,
                         const char *text,
                         const char *ca_file,
                         struct errmsg *e)
{
    struct url url;
    if (url_parse(slice_str(text), &url, e) != 0 || strpbrk(text, ",?#@") != NULL) {
        return err_set(e, E_INVAL,
                       "-kubernetes-url must be one URL, such as https://10.0.0.1:6443");
    }
    const struct tls_settings tls = {.ca_file = ca_file, .verify_outgoing = true};
    const int rc = url.tls ? tls_identity_new(&api->tls, &tls, e) : 0;
    return rc != 0 ? rc : http_client_init_url(&api->client, slice_str(text), api->tls, e);
}

int kube_api_init(struct kube_api *api, const struct kube_api_options *options, struct errmsg *e)
{
    *api = (struct kube_api){.token_file = options->token_file};
    if (options->url != NULL) {
        return kube_api_open(api, options->url, options->ca_file, e);
    }
    const char *host = getenv("KUBERNETES_SERVICE_HOST");
    const char *port = getenv("KUBERNETES_SERVICE_PORT");
    if (host == NULL || port == NULL) {
        return err_set(e, E_INVAL,
                       "KUBERNETES_SERVICE_HOST is not set; outside a pod, set -kubernetes-url, "
                       "-kubernetes-ca-file and -kubernetes-token-file");
    }
    char url[URL_HOST_MAX + 32];
    (void)snprintf(url, sizeof url, strchr(host, ':') != NULL ? "https://[%s]:%s" : "https://%s:%s",
                   host, port);
    api->token_file = options->token_file != NULL ? options->token_file : SERVICE_ACCOUNT "token";
    return kube_api_open(api, url,
                         options->ca_file != NULL ? options->ca_file : SERVICE_ACCOUNT "ca.crt", e);
}

void kube_api_fini(struct kube_api *api)
{
    http_client_fini(&api->client);
    tls_identity_free(api->tls);
}

static int kube_api_add_token(const char *file, struct buf *headers, struct errmsg *e)
{
    struct buf text = BUF_INIT;
    int rc = input_file(file, &text, e);
    text_to_utf8(&text);
    buf_add_char(&text, '\0');
    char *rest = NULL;
    const char *token = rc == 0 && buf_ok(&text) ? strtok_r(text.p, " \t\r\n", &rest) : NULL;
    if (token != NULL && strtok_r(NULL, " \t\r\n", &rest) == NULL) {
        buf_printf(headers, "Authorization: Bearer %s\r\n", token);
    } else if (rc == 0) {
        rc = err_set(e, E_INVAL, "%s must contain one token, as from kubectl create token", file);
    }
    buf_fini(&text);
    return rc;
}

int kube_api_get(struct kube_api *api,
                 const char *path,
                 const char *permission,
                 const struct http_transfer *transfer,
                 struct errmsg *e)
{
    struct buf headers = BUF_INIT;
    struct http_answer response = {.status = 0};
    int rc = api->token_file != NULL ? kube_api_add_token(api->token_file, &headers, e) : 0;
    buf_add_str(&headers, "Accept: application/json\r\n");
    buf_add_char(&headers, '\0');
    if (rc == 0 && !buf_ok(&headers)) {
        rc = err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    api->client.headers = headers.p;
    rc = rc != 0 ? rc : http_transfer(&api->client, "GET", path, transfer, &response, e);
    api->client.headers = NULL;
    api->retry_after_s = (unsigned)strtoul(response.retry_after, NULL, 10);
    buf_fini(&headers);
    if (response.status == 401 || (response.status == 403 && api->token_file == NULL)) {
        return err_set(
            e, E_DENIED, "the API server returned %d: %s is missing, invalid or expired",
            response.status,
            api->token_file != NULL ? "the service account token" : "-kubernetes-token-file");
    }
    if (response.status == 403) {
        return err_set(e, E_DENIED,
                       "the API server returned 403: the service account needs a ClusterRole that "
                       "allows %s",
                       permission);
    }
    if (rc != 0 && strstr(e->text, "unknown authority") != NULL) {
        err_prefix(e, "check -kubernetes-ca-file");
    }
    return rc;
}
