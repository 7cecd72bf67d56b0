// Command noisyclients checks that misbehaving clients do not affect well-behaved ones.
//
// Each scenario starts its own server on loopback, in a temporary directory. The "victim" is a
// producer of 1,000 records per second, whose acknowledgements are timed, and a consumer that reads
// them. A probe also connects periodically as a new client. Their latency is measured first as a
// baseline, and then while the scenario's misbehaving ("noisy") clients run.
//
//	make guard ARGS='-run stalled -for 10s'
//
// With -secure, every server requires TLS and SASL, serves HTTPS and enforces ACLs. The victim logs
// in with SCRAM, and the probe and the noisy clients with PLAIN.
//
// A scenario fails if the victim or the probe slows down too much, if a record is lost, duplicated
// or reordered, or if the server exits. It is aborted and fails if the server exceeds its memory
// limit.
//
// The two measurements have different times, so a stall of the host or its disk can hit only the
// second. A "witness" therefore syncs a file of its own throughout. If only time in which it waited
// too exceeds a limit, the trial has no verdict, and more follow. A scenario passes only if most of
// its trials keep the limits as measured, and fails at the third without a verdict. So a server
// that only sometimes saturates the machine may pass: read the lines that say "no verdict".
//
// All scenarios take 15 minutes, and need an idle machine, because the limits are milliseconds. The
// column "stall" has the longest wait for a processor and a sync outside the server, and "others"
// the cores that other programs or a virtual machine's host took. -list describes the scenarios,
// and -run selects some. -run partitions instead times the operations on 20,000 partitions with
// schedules, with 4,096 file descriptors.
package main
