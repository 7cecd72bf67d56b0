// Package idfilter provides a growable Bloom filter for IDs. It avoids a disk lookup for most new
// IDs, which would otherwise dominate the cost of processing them.
package idfilter
