// Package objectstore keeps the objects of backups in a directory or in S3-compatible storage. It
// knows nothing about their contents.
package objectstore
