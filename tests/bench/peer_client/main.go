// Command peer_client applies the same load to Rollcall, Consul and etcd.
//
// It uses net/http for Consul's API, and etcd's own gRPC client. It prints one line of JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const keyCount = 10000

var (
	api       = flag.String("api", "consul", "consul or etcd")
	addresses = flag.String("addresses", "", "comma-separated addresses of the servers")
	workers   = flag.Int("workers", 32, "concurrent requests")
	duration  = flag.Duration("duration", 5*time.Second, "of the measurement")
	leaderPID = flag.Int("leader", 0, "the process that failover kills")
)

type operation func(ctx context.Context, number int64) error

func key(number int64) string { return fmt.Sprintf("bench/%08d", number%keyCount) }

// value returns 256 bytes that no earlier write has stored.
func value(number int64) string { return fmt.Sprintf("%0236d%020d", time.Now().UnixNano(), number) }

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// closedLoop runs the operation with increasing numbers, until more returns false.
func closedLoop(run operation, more func(number int64) bool) []time.Duration {
	var next atomic.Int64
	var group sync.WaitGroup
	latencies := make([][]time.Duration, *workers)
	for worker := range latencies {
		group.Add(1)
		go func() {
			defer group.Done()
			for number := next.Add(1) - 1; more(number); number = next.Add(1) - 1 {
				begin := time.Now()
				must(run(context.Background(), number))
				latencies[worker] = append(latencies[worker], time.Since(begin))
			}
		}()
	}
	group.Wait()
	return slices.Concat(latencies...)
}

// timed measures the operation after a warm-up of a fifth of the duration.
func timed(run operation) []time.Duration {
	var latencies []time.Duration
	for _, length := range []time.Duration{*duration / 5, *duration} {
		end := time.Now().Add(length)
		latencies = closedLoop(run, func(int64) bool { return time.Now().Before(end) })
	}
	return latencies
}

// watchLatencies returns the times from the start of a write until a watcher has its value.
func watchLatencies(s store) []time.Duration {
	ctx := context.Background()
	must(s.put(ctx, "watched", "first"))
	values := make(chan string)
	go func() { must(s.watch(ctx, "watched", values)) }()
	<-values
	var latencies []time.Duration
	for end := time.Now().Add(*duration); time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond) // the watcher waits again meanwhile
		written, begin := value(0), time.Now()
		go func() { must(s.put(ctx, "watched", written)) }()
		if <-values != written {
			must(errors.New("the watcher received another value"))
		}
		latencies = append(latencies, time.Since(begin))
	}
	return latencies
}

// failover kills the leader, and returns the time until a follower acknowledges a later write.
// A new write starts every 5 ms, so that the result does not depend on a client's timeout.
func failover(followers []store) time.Duration {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, s := range followers {
		must(s.put(ctx, "failover", value(0)))
	}
	begin := time.Now()
	must(syscall.Kill(*leaderPID, syscall.SIGKILL))
	acknowledged := make(chan struct{})
	var once sync.Once
	for number := int64(0); ; number++ {
		select {
		case <-acknowledged:
			return time.Since(begin)
		case <-ctx.Done():
			must(errors.New("no write succeeded within a minute"))
		case <-time.After(5 * time.Millisecond):
			go func() {
				ctx, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
				defer cancel()
				if followers[number%int64(len(followers))].put(ctx, "failover", value(number)) == nil {
					once.Do(func() { close(acknowledged) })
				}
			}()
		}
	}
}

func measure(mode string, stores []store) []time.Duration {
	write := func(ctx context.Context, n int64) error { return stores[0].put(ctx, key(n), value(n)) }
	switch mode {
	case "fill":
		return closedLoop(write, func(number int64) bool { return number < keyCount })
	case "write":
		return timed(write)
	case "read":
		return timed(func(ctx context.Context, n int64) error { return stores[0].get(ctx, key(n)) })
	case "watch":
		return watchLatencies(stores[0])
	case "failover":
		return []time.Duration{failover(stores)}
	}
	log.Fatal("usage: peer_client [flags] fill|write|read|watch|failover")
	return nil
}

func main() {
	flag.Parse()
	var stores []store
	for _, address := range strings.Split(*addresses, ",") {
		s, err := connect(*api, address)
		must(err)
		stores = append(stores, s)
	}
	latencies := measure(flag.Arg(0), stores)
	slices.Sort(latencies)
	must(json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"rate":   float64(len(latencies)) / duration.Seconds(),
		"p50_us": float64(latencies[len(latencies)/2].Microseconds()),
		"p99_us": float64(latencies[len(latencies)*99/100].Microseconds()),
	}))
}
