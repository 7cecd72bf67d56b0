// Package remote connects commands to a running server, over the HTTP API or the Kafka protocol.
//
// Command provides the flags and the signal handling that these commands share. HTTPClient calls
// the HTTP API and returns its errors. Produce sends a single record, and returns the server's
// error message if the record is rejected.
//
// The package defines no commands itself. It imports output, flagvalue, defaults, log/batch, and
// httpapi for the response types.
package remote
