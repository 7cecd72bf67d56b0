// Package queue implements chronos queue create, on top of package queueplan. Package command adds
// the other subcommands of chronos queue, which are those of chronos share.
package queue
