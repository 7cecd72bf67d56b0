// Package doctor is the command chronos doctor, which says what is wrong with a server and what to
// do.
//
// It asks /health/details of a server that runs (command.go), or makes the same answer from the
// files of one that does not (files.go), and prints both alike.
package doctor
