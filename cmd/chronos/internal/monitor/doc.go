// Package monitor serves /health and /metrics for the commands that run unattended beside a server.
package monitor
