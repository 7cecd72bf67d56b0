// Package varint reads the variable-length numbers of the staging log's and the index's values,
// with one check for damage at the end.
package varint
