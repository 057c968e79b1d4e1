"""JSON Schemas for the configurations of gateways that the tests cannot start.

They follow APISIX's schema_def.lua, Kong's entities, Traefik's file provider, Envoy's v3 messages
and OpenAPI 3.0. They allow only the fields that Rollcall generates.
"""

NAME = {"type": "string", "pattern": r"^[A-Za-z0-9._~-]+$", "minLength": 1}
PORT = {"type": "integer", "minimum": 1, "maximum": 65535}
TEXT = {"type": "string", "minLength": 1}
METHODS = {
    "type": "array",
    "uniqueItems": True,
    "minItems": 1,
    "items": {
        "enum": [
            "GET",
            "POST",
            "PUT",
            "DELETE",
            "PATCH",
            "HEAD",
            "OPTIONS",
            "CONNECT",
            "TRACE",
            "PURGE",
        ]
    },
}


def obj(required, /, **properties):
    return {
        "type": "object",
        "required": required.split(),
        "properties": properties,
        "additionalProperties": False,
    }


def arr(items, least=0):
    return {"type": "array", "items": items, "minItems": least}


def each(value):
    return {"type": "object", "additionalProperties": value}


HOST = {"type": "string", "pattern": r"^\*?[0-9a-zA-Z-._]+$"}
APISIX_UPSTREAM = obj(
    "type",
    type={"enum": ["chash", "roundrobin", "ewma", "least_conn"]},
    scheme={"enum": ["grpc", "grpcs", "http", "https"]},
    tls=obj("verify", verify={"type": "boolean"}),
    pass_host={"enum": ["pass", "node", "rewrite"]},
    upstream_host=HOST,
    discovery_type=TEXT,
    service_name={"type": "string", "minLength": 1, "maxLength": 256},
    nodes=arr(
        obj(
            "host port weight",
            host=HOST,
            port=PORT,
            weight={"type": "integer", "minimum": 0},
            priority={"type": "integer"},
        )
    ),
    timeout=obj(
        "connect send read",
        **{k: {"type": "number", "exclusiveMinimum": 0} for k in ("connect", "send", "read")},
    ),
)
APISIX_UPSTREAM["oneOf"] = [
    {"required": ["nodes"]},
    {"required": ["service_name", "discovery_type"]},
]
APISIX = obj(
    "routes",
    routes=arr(
        obj(
            "id priority upstream",
            id={"type": "string", "maxLength": 64, "pattern": r"^[a-zA-Z0-9-_.]+$"},
            uri={"type": "string", "minLength": 1, "maxLength": 4096},
            uris=arr(TEXT, 2),
            methods=METHODS,
            hosts=arr(HOST, 1),
            priority={"type": "integer"},
            enable_websocket={"type": "boolean"},
            vars=arr(arr(TEXT, 3)),
            filter_func={"type": "string", "pattern": "^function"},
            upstream=APISIX_UPSTREAM,
            plugins={"type": "object"},
            labels={
                "type": "object",
                "maxProperties": 16,
                "additionalProperties": {
                    "type": "string",
                    "pattern": r"^\S+$",
                    "minLength": 1,
                    "maxLength": 64,
                },
            },
        )
    ),
)

KONG_PLUGIN = obj("name", name=TEXT, config={"type": "object"})
KONG = obj(
    "_format_version services",
    _format_version={"const": "3.0"},
    services=arr(
        obj(
            "name host port protocol routes",
            name=NAME,
            host=HOST,
            port=PORT,
            protocol={"enum": ["http", "https", "grpc", "grpcs"]},
            tls_verify={"type": "boolean"},
            read_timeout={"type": "integer", "minimum": 1},
            connect_timeout={"type": "integer", "minimum": 1},
            write_timeout={"type": "integer", "minimum": 1},
            routes=arr(
                obj(
                    "name paths protocols",
                    name=NAME,
                    protocols={"const": ["http", "https"]},
                    paths=arr({"type": "string", "pattern": r"^~?/"}, 1),
                    methods=arr({"type": "string", "pattern": "^[A-Z]+$"}),
                    hosts=arr(HOST, 1),
                    regex_priority={"type": "integer", "minimum": 0},
                    strip_path={"type": "boolean"},
                    preserve_host={"type": "boolean"},
                    plugins=arr(KONG_PLUGIN),
                ),
                1,
            ),
        )
    ),
    upstreams=arr(
        obj(
            "name targets",
            name=HOST,
            host_header=HOST,
            targets=arr(
                obj(
                    "target weight",
                    target=TEXT,
                    weight={"type": "integer", "minimum": 0, "maximum": 65535},
                )
            ),
        )
    ),
)

MATCHER = r"(Host|HostRegexp|Method|Path|PathPrefix|PathRegexp)\(`[^`]+`\)"
TRAEFIK_SERVER = obj("url", url={"type": "string", "pattern": r"^(http|https|h2c)://[^/]+:\d+$"})
TRAEFIK_SERVICE = obj(
    "",
    loadBalancer=obj("servers", servers=arr(TRAEFIK_SERVER), serversTransport=TEXT),
    weighted=obj(
        "services",
        services=arr(obj("name weight", name=TEXT, weight={"type": "integer", "minimum": 1}), 1),
    ),
)
TRAEFIK_SERVICE["minProperties"] = TRAEFIK_SERVICE["maxProperties"] = 1
TRAEFIK = obj(
    "",
    http={
        **obj(
            "routers middlewares",
            routers=each(
                obj(
                    "rule service priority",
                    priority={"type": "integer", "minimum": 1},
                    service=TEXT,
                    rule={"type": "string", "pattern": rf"^(\(?{MATCHER}\)?( (&&|\|\|) )?)+$"},
                    middlewares=arr(TEXT, 1),
                )
            ),
            middlewares=each(
                obj(
                    "",
                    replacePathRegex=obj("regex replacement", regex=TEXT, replacement=TEXT),
                    headers=obj(
                        "customRequestHeaders", customRequestHeaders=each({"type": "string"})
                    ),
                    retry=obj("attempts", attempts={"type": "integer"}),
                    ipAllowList=obj("sourceRange", sourceRange=arr(TEXT, 1)),
                )
            ),
            services=each(TRAEFIK_SERVICE),
            serversTransports=each(
                obj(
                    "maxIdleConnsPerHost forwardingTimeouts",
                    maxIdleConnsPerHost={"type": "integer"},
                    serverName=TEXT,
                    insecureSkipVerify={"type": "boolean"},
                    rootCAs=arr(TEXT, 1),
                    forwardingTimeouts=obj(
                        "dialTimeout idleConnTimeout",
                        dialTimeout=TEXT,
                        idleConnTimeout=TEXT,
                        responseHeaderTimeout=TEXT,
                    ),
                )
            ),
        ),
        "minProperties": 1,
    },
)

OPERATION = obj(
    "operationId tags responses",
    operationId=TEXT,
    tags=arr(TEXT, 1),
    responses=each(obj("description", description=TEXT)),
    **{"x-rollcall-auth": {"enum": ["none", "optional", "required"]}},
)
OPENAPI_METHODS = ["get", "head", "post", "put", "delete", "patch", "options", "trace"]
OPENAPI = obj(
    "openapi info paths",
    openapi={"const": "3.0.3"},
    info=obj("title version", title=TEXT, version=TEXT),
    paths={
        "type": "object",
        "additionalProperties": False,
        "patternProperties": {
            "^/": obj(
                "",
                parameters=arr(
                    obj(
                        "name in required schema",
                        name=TEXT,
                        required={"const": True},
                        schema={"type": "object"},
                        **{"in": {"const": "path"}},
                    )
                ),
                **dict.fromkeys(OPENAPI_METHODS, OPERATION),
            )
        },
    },
)

TYPE = "type.googleapis.com/envoy."
DURATION = {"type": "string", "pattern": r"^\d+(\.\d{1,9})?s$"}
SOURCE = obj(
    "resource_api_version api_config_source",
    resource_api_version={"const": "V3"},
    api_config_source=obj(
        "api_type transport_api_version cluster_names refresh_delay request_timeout",
        api_type={"const": "REST"},
        transport_api_version={"const": "V3"},
        cluster_names=arr(TEXT, 1),
        refresh_delay=DURATION,
        request_timeout=DURATION,
    ),
)
SOCKET = obj(
    "socket_address", socket_address=obj("address port_value", address=TEXT, port_value=PORT)
)
REGEX = obj(
    "regex", regex=TEXT, google_re2=obj("max_program_size", max_program_size={"type": "integer"})
)
ENVOY_MATCH = obj(
    "",
    path=TEXT,
    prefix=TEXT,
    safe_regex=REGEX,
    headers=arr(
        obj(
            "name string_match",
            name={"enum": [":method", ":authority", ":path"]},
            string_match=obj("", safe_regex=REGEX, exact=TEXT, prefix=TEXT),
        )
    ),
)
ENVOY_MATCH["oneOf"] = [{"required": [k]} for k in ("path", "prefix", "safe_regex")]


def typed(name, required, /, **properties):
    return obj("@type " + required, **{"@type": {"const": TYPE + name}}, **properties)


ENVOY_ENDPOINTS = arr(
    obj(
        "lb_endpoints",
        priority={"type": "integer", "minimum": 0, "maximum": 128},
        lb_endpoints=arr(
            obj(
                "endpoint",
                endpoint=obj("address", address=SOCKET),
                load_balancing_weight={"type": "integer", "minimum": 1},
            )
        ),
    ),
    1,
)
ENVOY_ACTION = obj(
    "cluster timeout",
    cluster=TEXT,
    timeout=DURATION,
    idle_timeout=DURATION,
    prefix_rewrite=TEXT,
    regex_rewrite=obj("pattern substitution", pattern=REGEX, substitution=TEXT),
    upgrade_configs=arr(obj("upgrade_type", upgrade_type=TEXT)),
)
ENVOY_ROUTE = obj(
    "match",
    name=TEXT,
    match=ENVOY_MATCH,
    route=ENVOY_ACTION,
    typed_per_filter_config={"type": "object"},
    direct_response=obj("status", status={"type": "integer"}),
)
ENVOY_ROUTE["oneOf"] = [{"required": [k]} for k in ("route", "direct_response")]
ENVOY = {
    "clusters": typed(
        "config.cluster.v3.Cluster",
        "name",
        name={"type": "string", "pattern": r"@rollcall(\.[0-9a-f]{16})?(/all|/.+:\d+)?$"},
        lb_policy={"const": "CLUSTER_PROVIDED"},
        cluster_type=obj(
            "name typed_config",
            name={"const": "envoy.clusters.aggregate"},
            typed_config=typed(
                "extensions.clusters.aggregate.v3.ClusterConfig", "clusters", clusters=arr(TEXT, 2)
            ),
        ),
        alt_stat_name=TEXT,
        type={"enum": ["EDS", "STATIC", "STRICT_DNS"]},
        dns_lookup_family=TEXT,
        connect_timeout=DURATION,
        eds_cluster_config=obj("eds_config", eds_config=SOURCE),
        load_assignment=obj(
            "cluster_name endpoints",
            cluster_name=TEXT,
            endpoints=ENVOY_ENDPOINTS,
            policy=obj("overprovisioning_factor", overprovisioning_factor={"const": 1}),
        ),
        circuit_breakers={"type": "object"},
        outlier_detection={"type": "object"},
        common_lb_config=obj("update_merge_window", update_merge_window=DURATION),
        transport_socket=obj(
            "name typed_config",
            name=TEXT,
            typed_config=typed(
                "extensions.transport_sockets.tls.v3.UpstreamTlsContext",
                "",
                sni=TEXT,
                common_tls_context={"type": "object"},
            ),
        ),
        typed_extension_protocol_options={"type": "object"},
    ),
    "endpoints": typed(
        "config.endpoint.v3.ClusterLoadAssignment",
        "cluster_name endpoints",
        cluster_name=TEXT,
        endpoints=ENVOY_ENDPOINTS,
    ),
    "routes": typed(
        "config.route.v3.RouteConfiguration",
        "name virtual_hosts",
        name=TEXT,
        internal_only_headers=arr(TEXT, 1),
        validate_clusters={"type": "boolean"},
        ignore_port_in_host_matching={"type": "boolean"},
        virtual_hosts=arr(
            obj(
                "name domains routes",
                name=TEXT,
                domains=arr(TEXT, 1),
                retry_policy={"type": "object"},
                routes=arr(ENVOY_ROUTE),
            )
        ),
    ),
    "listeners": typed(
        "config.listener.v3.Listener",
        "name address filter_chains",
        name=TEXT,
        address=SOCKET,
        filter_chains=arr(
            obj(
                "filters",
                filters=arr(
                    obj(
                        "name typed_config",
                        name=TEXT,
                        typed_config=typed(
                            "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
                            "stat_prefix rds http_filters early_header_mutation_extensions",
                            stat_prefix=TEXT,
                            use_remote_address={"const": True},
                            early_header_mutation_extensions=arr({"type": "object"}, 1),
                            normalize_path={"const": True},
                            merge_slashes={"const": True},
                            strip_trailing_host_dot={"const": True},
                            stream_idle_timeout=DURATION,
                            request_headers_timeout=DURATION,
                            http_protocol_options={"type": "object"},
                            rds=obj(
                                "route_config_name config_source",
                                route_config_name=TEXT,
                                config_source=SOURCE,
                            ),
                            http_filters=arr(
                                obj(
                                    "name typed_config",
                                    name=TEXT,
                                    typed_config=typed(
                                        "extensions.filters.http.router.v3.Router", ""
                                    ),
                                ),
                                1,
                            ),
                        ),
                    ),
                    1,
                ),
            ),
            1,
        ),
    ),
}
ENVOY["clusters"]["oneOf"] = [{"required": ["type"]}, {"required": ["cluster_type", "lb_policy"]}]


def discovery(kind):
    """Return the schema of the response to a DiscoveryRequest."""
    return obj(
        "version_info type_url resources",
        version_info=TEXT,
        type_url=TEXT,
        resources=arr(ENVOY[kind]),
    )
