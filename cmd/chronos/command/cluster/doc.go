// Package cluster implements chronos cluster. Its commands use the HTTP API.
package cluster
