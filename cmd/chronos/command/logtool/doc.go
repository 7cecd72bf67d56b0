// Package logtool implements chronos log verify and chronos log dump, which read a data directory
// without a server. Neither command writes to the directory or takes its lock.
//
// New returns the parent command. WarnIfInUse and Progress are exported for package doctor, which
// checks the same files. The package imports output, usage, defaults and the packages whose file
// formats it reads.
//
// Scripts parse the line kinds and field names in the output, so these must not change.
package logtool
