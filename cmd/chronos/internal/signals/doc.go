// Package signals decides what signals do to a command.
package signals
