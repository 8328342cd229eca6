apiVersion: v2
name: shoal
description: A Redis-compatible cluster that forms and heals itself, without an operator
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.27.0-0"
