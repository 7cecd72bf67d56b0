// Package metadatatest changes stored metadata for tests.
package metadatatest
