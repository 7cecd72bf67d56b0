// Package backup implements chronos backup and chronos restore.
//
// The packages replication/backup and replication/backup/restore do the work. This package reads
// the command line, opens the store (location.go), reaches the server over its HTTP API
// (source.go), and shows the progress and the results. Only chronos backup create and chronos
// restore finish need a running server.
package backup
