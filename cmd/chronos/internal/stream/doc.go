// Package stream processes records for the consume and produce commands, independently of any
// broker. It formats records, merges partitions by timestamp, tracks read progress and parses input
// lines. It opens no files or connections.
package stream
