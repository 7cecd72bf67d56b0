// Package faults kills, freezes, damages and parts three real brokers under one mixed load, and
// judges what its clients were told against what each replica has in the end.
//
// Failures begin with the letter of their oracle:
//
//	L  nothing that was acknowledged is lost
//	D  nothing is there twice
//	P  nothing is there that was not sent, or was aborted, cancelled or replaced
//	O  a producer's order holds, and an offset has one record for all who ever saw it
//	S  a scheduled record is never early, and nothing is left waiting
//	G  a group's offsets skip nothing, and never go back
//	V  all clients go on
//	C  the replicas have the same bytes
//	H  an epoch has one leader; epochs and high watermarks never go back
//
// A plain go test runs a few rows; make faults runs all.
package faults
