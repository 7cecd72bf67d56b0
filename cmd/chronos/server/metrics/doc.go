// Package metrics exports the server's statistics as Prometheus metric families.
//
// For each scrape, package server collects the statistics of all components in a Snapshot. The
// Exporter converts the Snapshot to metrics, so the components do not depend on Prometheus.
// OffsetsOf and CountOffsets compute the families that are compatible with kafka_exporter. They
// limit the number of series, because clients choose the topic and group names in the labels.
package metrics
