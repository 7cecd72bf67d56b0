// Package cluster implements chronos cluster, and the subcommands of chronos topic that move
// replicas. They use the HTTP API, except for throttle, which sets Kafka configs.
//
// The cluster stores and carries out an operation by itself. A command only starts it (start.go),
// prints its plan (plan.go) and polls its progress (follow.go), so it can be interrupted at any
// time. watcher.go has the polling, which continues with another broker if one fails.
package cluster
