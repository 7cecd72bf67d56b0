// Package httpauth identifies the sender of an HTTP request. It uses the same users, tokens and
// certificates as the Kafka listeners.
//
// A Gate finds the client's address behind trusted proxies (proxy.go), verifies its credentials
// (gate.go), keeps the sessions of browsers (session.go), asks other brokers for theirs (home.go),
// runs the console's OpenID Connect login (oidc.go), and detects DNS rebinding (host.go). The
// routes of packages httpapi and httpserver declare which ACLs the resulting Caller needs.
// DESIGN.md has the invariants of sessions and logins.
package httpauth
