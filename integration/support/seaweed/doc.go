// Package seaweed starts SeaweedFS as the S3 server of a test. `PATH=$(.ci/seaweedfs):$PATH`
// provides the program, with micromamba.
//
// The package's own test checks that a directory and a bucket behave alike as stores of backups.
package seaweed
