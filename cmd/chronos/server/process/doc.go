// Package process knows what the machine gives the server: memory, file handles, processors, room
// on the disk, and since when it runs.
//
// Limits, DiskSpace and DiskInodes read how much of that is used, for package condition to judge.
// StartCeiling and SpareProcessors set the Go runtime up for a server, unless the operator has, by
// GOMEMLIMIT or GOMAXPROCS. What the system does not say is left out, and is no error. Nothing here
// knows the server's parts.
package process
