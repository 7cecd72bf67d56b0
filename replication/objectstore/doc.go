// Package objectstore keeps the objects of backups and of tiered storage in a directory or, with
// package s3, in S3-compatible storage. It knows nothing about their contents.
package objectstore
