// Package wireformat pins the JSON that ChronosDB exchanges between brokers, stores on disk, serves
// over HTTP and prints. It contains only tests.
//
// The test type-checks the product's source code and compares it with two golden files.
// testdata/rpc.golden lists each RPC method with its request, its response and the wire names of
// its errors. testdata/documents.golden lists all other JSON documents, such as peer frames and
// metadata commands. Neither file contains Go names, so renaming an identifier changes neither.
//
// A changed or removed line breaks rolling upgrades, existing data directories or clients. After a
// compatible addition, regenerate the files:
//
//	go test ./integration/wireformat -update
package wireformat
