// Package defaults holds the default values that the server and the other commands share: the
// listen addresses, the data directory and the maximum request size. It imports nothing.
package defaults
