// Package httpserver is the HTTP listener of a server: its routes, its timeouts and the bound on
// its connections.
//
// It passes /health on to package health, /metrics to a registry and /v1 to the handler that it is
// given. Its own promise is that the operator gets in: when others hold all connections
// (connections.go), and when the process has run out of file handles (reserve.go).
package httpserver
