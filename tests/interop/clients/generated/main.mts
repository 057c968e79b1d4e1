// Uses the types that openapi-typescript generates. See ../test_generated_clients.py.
import createClient from "openapi-fetch";
import type { components, paths } from "./rollcall.js";

declare const process: { stdin: AsyncIterable<unknown> };
type Schemas = components["schemas"];

let input = "";
for await (const chunk of process.stdin) input += chunk;
const job: { url: string; token: string; key: string; flags: string; value: number[] } = JSON.parse(input);

const anonymous = createClient<paths>({ baseUrl: job.url });
const client = createClient<paths>({ baseUrl: job.url, headers: { "X-Consul-Token": job.token } });
const path = { key: job.key };

async function register(sender: typeof client) {
  const body: Schemas["ServiceRegistration"] = { Name: "shop", Port: 8080, Check: { TTL: "10m", Status: "passing" } };
  return (await sender.PUT("/v1/agent/service/register", { body })).response.status;
}

async function put(query: { flags?: number; cas?: number }) {
  const { data } = await client.PUT("/v1/kv/{key}", {
    params: { path, query },
    headers: { "Content-Type": "application/octet-stream" },
    body: "",
    bodySerializer: () => new Uint8Array(job.value),
  });
  return data;
}

const seen: Record<string, unknown> = {};
seen.anonymous = await register(anonymous);
seen.registered = await register(client);
const health = await client.GET("/v1/health/service/{service}", {
  params: { path: { service: "shop" }, query: { passing: true } },
});
const entry = health.data![0];
seen.port = entry.Service.Port;
seen.checks = entry.Checks.filter((check) => check.ServiceID === "shop").map((check) => check.Status);

seen.written = await put({ flags: Number(job.flags) });
seen.conflict = await put({ cas: 0 });
const pair = (await client.GET("/v1/kv/{key}", { params: { path } })).data![0];
if (typeof pair === "string") throw new Error(`expected an entry, got the name ${pair}`);
seen.base64 = pair.Value;
seen.flags = String(pair.Flags);
const raw = await client.GET("/v1/kv/{key}", { params: { path, query: { raw: "" } }, parseAs: "arrayBuffer" });
seen.raw = [...new Uint8Array(raw.data!)];
seen.keys = (await client.GET("/v1/kv/{key}", { params: { path: { key: "shop/" }, query: { keys: "" } } })).data;
seen.deleted = (await client.DELETE("/v1/kv/{key}", { params: { path, query: { cas: pair.ModifyIndex } } })).data;
seen.missing = (await client.GET("/v1/kv/{key}", { params: { path } })).response.status;
console.log(JSON.stringify(seen));
