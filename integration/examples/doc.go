// Package examples tests the quick starts. It runs the commands of each docs/quickstart-*.md on a
// temporary copy of docs/examples, against a real server, and compares their output with the page.
// A line "..." of a page stands for any lines. The HTTP workers also run against failing brokers.
// It also checks the types of the programs, and that each page shows the current source.
package examples
