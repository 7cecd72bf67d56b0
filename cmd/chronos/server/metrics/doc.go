// Package metrics turns what the server has counted into Prometheus families.
//
// A Snapshot is what all packages have counted, read once for a scrape, and New returns the
// collector over it; so no other package needs to know of Prometheus. OffsetsOf and CountOffsets
// are for the families that kafka_exporter has, whose labels clients make up. Who takes the
// Snapshot is the server's business: the package imports condition, flagvalue and the packages
// whose figures it names, and nothing here imports main.
package metrics
