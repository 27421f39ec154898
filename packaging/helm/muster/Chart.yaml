apiVersion: v2
name: muster
description: Service registry and key-value store with Consul's API
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.25.0-0"
