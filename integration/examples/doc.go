// Package examples tests the quick starts. It runs the commands of docs/start/clients.md on a
// temporary copy of docs/examples, against a real server, and compares their output with the page.
// A line "..." of the page stands for any lines. The HTTP workers also run against failing brokers.
// It also checks the types of the programs, and that the page quotes the current source.
//
// The tests need JDK 25, Maven, Python 3.15 and Node.js 26.
package examples
