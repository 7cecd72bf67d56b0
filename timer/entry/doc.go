// Package entry defines how a pending record is identified (Position), ordered (Key) and located in
// the staging log (Entry). A pending record is a scheduled record that waits in the staging log for
// its due time.
//
// These types contain no pointers. Packages index, window and staging share them without depending
// on each other. A Table maps positions to values.
package entry
