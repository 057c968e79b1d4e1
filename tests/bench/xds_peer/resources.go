package main

// These resources have the fields of those in api/xds/resources.c. Only the weights are smaller.

import (
	"fmt"
	"log"
	"math"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	router "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	manager "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const (
	service = "web"
	port    = 8080
)

func pack(message proto.Message) *anypb.Any {
	packed, err := anypb.New(message)
	if err != nil {
		log.Fatal(err)
	}
	return packed
}

func newRoutes() *route.RouteConfiguration {
	all := &route.Route{
		Match: &route.RouteMatch{PathSpecifier: &route.RouteMatch_Prefix{}},
		Action: &route.Route_Route{Route: &route.RouteAction{
			ClusterSpecifier: &route.RouteAction_Cluster{Cluster: service},
		}},
	}
	host := &route.VirtualHost{Name: "all", Domains: []string{"*"}, Routes: []*route.Route{all}}
	return &route.RouteConfiguration{Name: service, VirtualHosts: []*route.VirtualHost{host}}
}

func newListener() *listener.Listener {
	settings := &manager.HttpConnectionManager{
		RouteSpecifier: &manager.HttpConnectionManager_RouteConfig{RouteConfig: newRoutes()},
		HttpFilters: []*manager.HttpFilter{{
			Name:       "router",
			ConfigType: &manager.HttpFilter_TypedConfig{TypedConfig: pack(&router.Router{})},
		}},
	}
	return &listener.Listener{
		Name:        service,
		ApiListener: &listener.ApiListener{ApiListener: pack(settings)},
	}
}

func newCluster() *cluster.Cluster {
	ads := &core.ConfigSource_Ads{Ads: &core.AggregatedConfigSource{}}
	limit := &cluster.CircuitBreakers_Thresholds{MaxRequests: wrapperspb.UInt32(math.MaxInt32)}
	return &cluster.Cluster{
		Name:                 service,
		ClusterDiscoveryType: &cluster.Cluster_Type{Type: cluster.Cluster_EDS},
		EdsClusterConfig: &cluster.Cluster_EdsClusterConfig{
			EdsConfig: &core.ConfigSource{ConfigSourceSpecifier: ads},
		},
		CircuitBreakers: &cluster.CircuitBreakers{
			Thresholds: []*cluster.CircuitBreakers_Thresholds{limit},
		},
	}
}

// newEndpoints returns the instances, with the addresses of registration() in cases.py.
func newEndpoints(instances int) []*endpoint.LbEndpoint {
	endpoints := make([]*endpoint.LbEndpoint, instances)
	for n := range endpoints {
		address := &core.Address{Address: &core.Address_SocketAddress{
			SocketAddress: &core.SocketAddress{
				Address:       fmt.Sprintf("10.1.%d.%d", n/250, n%250+1),
				PortSpecifier: &core.SocketAddress_PortValue{PortValue: port},
			},
		}}
		instance := &endpoint.LbEndpoint_Endpoint{Endpoint: &endpoint.Endpoint{Address: address}}
		endpoints[n] = &endpoint.LbEndpoint{HostIdentifier: instance}
	}
	return endpoints
}

func newAssignment(endpoints []*endpoint.LbEndpoint) *endpoint.ClusterLoadAssignment {
	localities := []*endpoint.LocalityLbEndpoints{{
		Locality:            &core.Locality{SubZone: "0/0"},
		LbEndpoints:         endpoints,
		LoadBalancingWeight: wrapperspb.UInt32(1),
	}}
	return &endpoint.ClusterLoadAssignment{ClusterName: service, Endpoints: localities}
}
