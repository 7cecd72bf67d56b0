// Package security implements the commands secure, cert, user, acl, quota and whoami.
//
// The commands secure and cert only write files, and never replace a private key. The commands
// user, acl and quota use Kafka's admin APIs. Only whoami and acl check use the HTTP API, because
// Kafka has no requests for them.
package security
