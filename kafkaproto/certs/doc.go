// Package certs loads, reloads and issues TLS certificates, and maps their subjects to user names.
//
// A Store holds the certificates of the client listeners and of HTTPS. It is built on a Reloader,
// which package peer also uses for the certificates between brokers. Rules are Kafka's
// ssl.principal.mapping.rules. An Authority issues certificates.
//
// The package opens no files and starts no goroutines. The caller supplies a function that reads a
// file, and calls Reload periodically. Polling also notices a replaced symbolic link, which is how
// Kubernetes updates a secret.
package certs
