// Package httpserver runs the server's HTTP listener, with its routing, timeouts and connection
// limit.
//
// It routes / to package console, /health to package health, /metrics to a Prometheus registry, and
// /v1 to the given handler. Each route declares the permission that it needs (route.go). The
// package also ensures that an operator can connect when other clients hold all connections
// (connections.go) or the process has run out of file descriptors (reserve.go).
package httpserver
