// Package datadir names the folders and files of a data directory, for the server that writes them
// and for who reads them without one. ../FORMAT.md has what is in them.
package datadir
