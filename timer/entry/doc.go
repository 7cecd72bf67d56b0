// Package entry says how a pending record is named (Position), ordered (Key) and found in the
// staging log (Entry).
//
// These are values without pointers. The index stores them, the window holds them, and package
// staging reads them from batches; none of the three needs another for that.
package entry
