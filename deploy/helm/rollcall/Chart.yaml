apiVersion: v2
name: rollcall
description: Service registry and health checker that implements Consul's HTTP API and DNS interface
type: application
version: 0.2.0
appVersion: 0.2.0
