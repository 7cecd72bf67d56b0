// Package inspect verifies a data directory, by checking its files against each other.
//
// It writes nothing and takes no lock, so it may run while a server uses the directory. It does not
// report that server's concurrent writes and deletions as corruption.
package inspect
