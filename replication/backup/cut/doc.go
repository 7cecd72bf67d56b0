// Package cut defines what a backup reads from a running server. A cut is the state of all
// partitions at one instant, as a crash of all brokers could have left it.
//
// Package cutter implements Source in the server, and package backup uses it. ../DESIGN.md
// explains why a cut is consistent.
package cut
