// Uses the package that oapi-codegen generates. See ../test_generated_clients.py.
package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"strconv"
	"strings"

	"example/rollcall"
)

type call struct {
	ID    string
	Path  []json.RawMessage
	Query json.RawMessage
}

type job struct {
	URL, Token, Key, Flags string
	Value                  []byte
	Calls                  []call
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func ptr[T any](value T) *T { return &value }

func scenario(ctx context.Context, j job, client *rollcall.ClientWithResponses) map[string]any {
	registration := rollcall.ServiceRegistration{
		Name:  "shop",
		Port:  ptr(int64(8080)),
		Check: &rollcall.CheckDefinition{TTL: ptr("10m"), Status: ptr(rollcall.CheckStatus("passing"))},
	}
	register := func(c *rollcall.ClientWithResponses) int {
		return must(c.AgentServiceRegisterWithResponse(ctx, nil, registration)).StatusCode()
	}
	put := func(params *rollcall.KvPutParams) bool {
		body := bytes.NewReader(j.Value)
		return *must(client.KvPutWithBodyWithResponse(ctx, j.Key, params, "application/octet-stream", body)).JSON200
	}
	get := func(key string, params *rollcall.KvGetParams) *rollcall.KvGetResponse {
		return must(client.KvGetWithResponse(ctx, key, params))
	}

	seen := map[string]any{}
	seen["anonymous"] = register(must(rollcall.NewClientWithResponses(j.URL)))
	seen["registered"] = register(client)
	health := must(client.HealthServiceWithResponse(ctx, "shop", &rollcall.HealthServiceParams{Passing: ptr(true)}))
	entry := (*health.JSON200)[0]
	checks := []string{}
	for _, check := range entry.Checks {
		if check.ServiceID == "shop" {
			checks = append(checks, check.Status)
		}
	}
	seen["port"], seen["checks"] = entry.Service.Port, checks

	seen["written"] = put(&rollcall.KvPutParams{Flags: ptr(must(strconv.ParseUint(j.Flags, 10, 64)))})
	seen["conflict"] = put(&rollcall.KvPutParams{Cas: ptr(int64(0))})
	pair := must(get(j.Key, nil).JSON200.AsKVResult0())[0]
	seen["base64"], seen["flags"] = base64.StdEncoding.EncodeToString(*pair.Value), fmt.Sprint(pair.Flags)
	raw := []int{}
	for _, b := range get(j.Key, &rollcall.KvGetParams{Raw: ptr("")}).Body {
		raw = append(raw, int(b))
	}
	seen["raw"] = raw
	seen["keys"] = must(get("shop/", &rollcall.KvGetParams{Keys: ptr("")}).JSON200.AsKVResult1())
	seen["deleted"] = must(client.KvDeleteWithResponse(ctx, j.Key, &rollcall.KvDeleteParams{Cas: &pair.ModifyIndex})).JSON200
	seen["missing"] = get(j.Key, nil).StatusCode()
	return seen
}

// read calls an operation by name. It returns the status, and whether the client has a result.
func read(ctx context.Context, client *rollcall.ClientWithResponses, c call) []any {
	method := reflect.ValueOf(client).MethodByName(strings.ToUpper(c.ID[:1]) + c.ID[1:] + "WithResponse")
	args := []reflect.Value{reflect.ValueOf(ctx)}
	for _, text := range append(c.Path, c.Query) {
		if len(args) == method.Type().NumIn()-1 {
			break // The operation has no query parameters.
		}
		arg := reflect.New(method.Type().In(len(args)))
		must(0, json.Unmarshal(text, arg.Interface()))
		args = append(args, arg.Elem())
	}
	results := method.Call(args)
	if !results[1].IsNil() {
		panic(fmt.Sprint(c.ID, ": ", results[1].Interface()))
	}
	response := results[0].Elem()
	header := response.FieldByName("HTTPResponse").Interface().(*http.Response)
	field := "Body"
	if strings.Contains(header.Header.Get("Content-Type"), "json") {
		field = "JSON200"
	}
	return []any{header.StatusCode, header.StatusCode == 200 && !response.FieldByName(field).IsNil()}
}

func main() {
	var j job
	must(0, json.NewDecoder(os.Stdin).Decode(&j))
	sendToken := func(_ context.Context, request *http.Request) error {
		request.Header.Set("X-Consul-Token", j.Token)
		return nil
	}
	ctx := context.Background()
	client := must(rollcall.NewClientWithResponses(j.URL, rollcall.WithRequestEditorFn(sendToken)))
	seen := map[string]any{}
	if j.Calls == nil {
		seen = scenario(ctx, j, client)
	}
	for _, c := range j.Calls {
		seen[c.ID] = read(ctx, client, c)
	}
	must(0, json.NewEncoder(os.Stdout).Encode(seen))
}
