package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// store is a client of one server.
type store interface {
	put(ctx context.Context, key, value string) error
	// get is a linearizable read. It fails if the key is missing.
	get(ctx context.Context, key string) error
	// watch sends the key's current value, and then each new one.
	watch(ctx context.Context, key string, values chan<- string) error
}

func connect(api, address string) (store, error) {
	if api == "etcd" {
		client, err := etcd.New(etcd.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
		return etcdStore{client}, err
	}
	transport := &http.Transport{MaxIdleConnsPerHost: *workers}
	return consulStore{&http.Client{Transport: transport}, "http://" + address + "/v1/kv/"}, nil
}

type consulStore struct {
	client *http.Client
	url    string
}

// send returns the body and the index of a response with status 200.
func (s consulStore) send(ctx context.Context, method, path, body string) ([]byte, string, error) {
	request, err := http.NewRequestWithContext(ctx, method, s.url+path, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	response, err := s.client.Do(request)
	if err != nil {
		return nil, "", err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, content)
	}
	return content, response.Header.Get("X-Consul-Index"), err
}

func (s consulStore) read(ctx context.Context, path string) (value, index string, err error) {
	content, index, err := s.send(ctx, http.MethodGet, path, "")
	if err != nil {
		return "", "", err
	}
	var entries [1]struct{ Value []byte }
	err = json.Unmarshal(content, &entries)
	return string(entries[0].Value), index, err
}

func (s consulStore) put(ctx context.Context, key, value string) error {
	_, _, err := s.send(ctx, http.MethodPut, key, value)
	return err
}

func (s consulStore) get(ctx context.Context, key string) error {
	_, _, err := s.read(ctx, key+"?consistent")
	return err
}

func (s consulStore) watch(ctx context.Context, key string, values chan<- string) error {
	for index := "0"; ; {
		value, next, err := s.read(ctx, key+"?index="+index)
		if err != nil {
			return err
		}
		values <- value
		index = next
	}
}

type etcdStore struct{ client *etcd.Client }

func (s etcdStore) put(ctx context.Context, key, value string) error {
	_, err := s.client.Put(ctx, key, value)
	return err
}

func (s etcdStore) get(ctx context.Context, key string) error {
	response, err := s.client.Get(ctx, key)
	if err == nil && len(response.Kvs) != 1 {
		err = fmt.Errorf("key %s is missing", key)
	}
	return err
}

func (s etcdStore) watch(ctx context.Context, key string, values chan<- string) error {
	current, err := s.client.Get(ctx, key)
	if err != nil {
		return err
	}
	changes := s.client.Watch(ctx, key, etcd.WithCreatedNotify())
	<-changes
	values <- string(current.Kvs[0].Value)
	for response := range changes {
		for _, event := range response.Events {
			values <- string(event.Kv.Value)
		}
	}
	return fmt.Errorf("the watch of %s was closed", key)
}
