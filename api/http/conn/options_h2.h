/* The options of nghttp2 that both ends of a shared tunnel set. */
#ifndef API_HTTP_CONN_OPTIONS_H2_H_
#define API_HTTP_CONN_OPTIONS_H2_H_

#include <nghttp2/nghttp2.h>

void h2_set_tunnel_options(nghttp2_option *options);

#endif
