// Package accounts manages users and ACLs with Kafka requests. The commands and the HTTP API share
// it, so that both store the same credentials and rules.
package accounts
