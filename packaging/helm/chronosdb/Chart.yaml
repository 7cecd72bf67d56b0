apiVersion: v2
name: chronosdb
description: A cluster of ChronosDB, a Kafka-protocol log server with scheduled delivery and job queues
type: application
version: 0.7.0
appVersion: "0.7.0"
# A pod gets its node ID from the label apps.kubernetes.io/pod-index, which older versions do not set.
kubeVersion: ">=1.28.0-0"
