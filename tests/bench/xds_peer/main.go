// Command xds_peer is a minimal xDS server on go-control-plane, for comparison with Rollcall.
//
// It serves the service "web" with the resources that Rollcall sends. A request to
// PUT /v1/catalog/register sets the health of the first instance. Nothing is stored on disk.
//
// This is the fastest of the ordinary forms that were measured. The linear cache marshals a
// resource once for all streams, and needs less CPU time than one snapshot for all nodes.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"

	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"
	"github.com/envoyproxy/go-control-plane/pkg/server/sotw/v3"
	"github.com/envoyproxy/go-control-plane/pkg/server/v3"
	"google.golang.org/grpc"
)

// A static window saves the ping with which gRPC measures the link after each acknowledgement.
const windowSize = 65535

func newCache(typeURL string, initial types.Resource) *cache.LinearCache {
	resources := map[string]types.Resource{service: initial}
	return cache.NewLinearCache(typeURL, cache.WithInitialResources(resources))
}

func serveXDS(socket net.Listener, assignments cache.Cache) error {
	caches := &cache.MuxCache{
		Classify: (*cache.Request).GetTypeUrl,
		Caches: map[string]cache.Cache{
			resource.ListenerType: newCache(resource.ListenerType, newListener()),
			resource.RouteType:    newCache(resource.RouteType, newRoutes()),
			resource.ClusterType:  newCache(resource.ClusterType, newCluster()),
			resource.EndpointType: assignments,
		},
	}
	ads := server.NewServer(context.Background(), caches, nil, sotw.WithOrderedADS())
	grpcServer := grpc.NewServer(
		grpc.StaticStreamWindowSize(windowSize), grpc.StaticConnWindowSize(windowSize))
	discovery.RegisterAggregatedDiscoveryServiceServer(grpcServer, ads)
	return grpcServer.Serve(socket)
}

func register(assignments *cache.LinearCache, all []*endpoint.LbEndpoint) http.HandlerFunc {
	return func(response http.ResponseWriter, request *http.Request) {
		var body struct{ Check struct{ Status string } }
		if err := json.NewDecoder(request.Body).Decode(&body); err != nil {
			http.Error(response, err.Error(), http.StatusBadRequest)
			return
		}
		passing := all
		if body.Check.Status != "passing" {
			passing = all[1:]
		}
		if err := assignments.UpdateResource(service, newAssignment(passing)); err != nil {
			http.Error(response, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(response, "true")
	}
}

func main() {
	xdsAddress := flag.String("xds", "", "address of the xDS listener")
	httpAddress := flag.String("http", "", "address of the HTTP listener")
	instances := flag.Int("instances", 10, "number of instances")
	flag.Parse()
	if *xdsAddress == "" || *httpAddress == "" || *instances < 2 {
		log.Fatal("usage: xds_peer -xds=HOST:PORT -http=HOST:PORT [-instances=N], with N at least 2")
	}
	socket, err := net.Listen("tcp", *xdsAddress)
	if err != nil {
		log.Fatal(err)
	}
	all := newEndpoints(*instances)
	assignments := newCache(resource.EndpointType, newAssignment(all))
	go func() { log.Fatal(serveXDS(socket, assignments)) }()
	http.Handle("PUT /v1/catalog/register", register(assignments, all))
	log.Fatal(http.ListenAndServe(*httpAddress, nil))
}
