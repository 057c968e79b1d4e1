apiVersion: v2
name: rollcall
description: Service registry and health checker that implements Consul's HTTP API and DNS interface
type: application
version: 0.5.0
appVersion: 0.5.0
