// Package datadir defines the names of the files and subdirectories in a data directory. The server
// and the offline tools share them. ../FORMAT.md describes their contents.
package datadir
