// Package batchorder keeps a connection from storing a batch ahead of a refused one that its client
// will send again. DESIGN.md has the reasons, and the behavior of each client library.
//
// The connection's reader calls Order.Begin for each batch. The partition checks the resulting Turn
// just before the append, and the connection's writer ends the Turn with the batch's response.
package batchorder
