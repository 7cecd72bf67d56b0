// Package bom reads text that starts with a byte order mark, as Windows programs save it.
//
// It removes the mark and converts UTF-16 to UTF-8. Input without a mark passes through unchanged,
// so binary data is safe. Invalid UTF-16 is an error and is never replaced with U+FFFD. The package
// imports no other package of this project.
package bom
