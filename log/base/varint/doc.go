// Package varint decodes the variable-length integers in stored values. Errors are sticky, so a
// caller checks for corruption once, at the end.
package varint
