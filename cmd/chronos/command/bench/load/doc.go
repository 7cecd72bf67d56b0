// Package load holds the load generators and statistics that chronos bench shares with the
// benchmark driver in integration/bench, so that both put the same load on a server.
//
// ClientOptions tunes a Kafka client for throughput. A Producer sends the records that Values and
// DueHeader generate, or the reminders of a Scatter. Quantile computes exact percentiles of a
// slice, and a Histogram approximates them in constant memory.
package load
