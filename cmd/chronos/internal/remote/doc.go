// Package remote connects commands to a running server, over the HTTP API or the Kafka protocol.
//
// Command provides the flags and the signal handling that these commands share. HTTPClient calls
// the HTTP API and returns its errors. Produce sends a single record, and returns the server's
// error message if the record is rejected.
//
// address.go selects the server from the flags, the environment and the profiles. A command that
// needs the HTTP API and has only Kafka addresses asks a broker for it (discovery.go). A
// command that watches for a long time also moves on to brokers that the user has not named
// (roam.go).
//
// Every Kafka and HTTP client of the commands is created here, with the profile's TLS settings and
// login (credentials.go). access_error.go explains their failures, and addressWatch tells a wrong
// advertised address from a broker that is down.
//
// The package defines no commands itself. It imports profile, prompt, output, flagvalue, usage,
// defaults, log/batch, and httpapi for the response types.
package remote
