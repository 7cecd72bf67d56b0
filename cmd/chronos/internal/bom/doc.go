// Package bom reads text that starts with a byte order mark, as Windows programs save it.
//
// It removes the mark and converts UTF-16 to UTF-8. Invalid UTF-16 becomes U+FFFD. Input without a
// mark passes through unchanged. The package imports no other package of this project.
package bom
