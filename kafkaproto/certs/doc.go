// Package certs loads, reloads and issues TLS certificates, and maps their subjects to user names.
//
// A Store holds the certificates of the client listeners and of HTTPS. It is built on a Reloader,
// which package peer also uses for the certificates between brokers. Rules are Kafka's
// ssl.principal.mapping.rules. An Authority issues certificates.
//
// Passwords convert PKCS #12 files and encrypted keys to plain PEM. Revocations hold the revocation
// lists of a flag. Connections hold the open connections whose certificates each reload checks
// again. A Policy limits versions and cipher suites.
//
// The package opens no files and starts no goroutines. The caller supplies a function that reads a
// file, and calls Reload periodically. Polling also notices a replaced symbolic link, which is how
// Kubernetes updates a secret.
package certs
