// Package inspect reads a data directory without a server, and checks each file against the others.
//
// It writes nothing and takes no lock, so it may run beside a server: what that writes or deletes
// meanwhile is not taken for damage.
package inspect
