apiVersion: v2
name: ottla
description: Replicated event-streaming brokers that speak Apache Kafka's wire protocol
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.29.0-0"
