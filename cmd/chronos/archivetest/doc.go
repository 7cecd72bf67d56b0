// Package archivetest packs and unpacks the data directories that tests keep from older releases,
// and checks their versions.
package archivetest
