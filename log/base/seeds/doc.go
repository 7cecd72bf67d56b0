// Package seeds gives random tests their seeds, so that each failure can be repeated and `make
// explore` can run every one of them with fresh seeds.
//
// A test takes [New], [Fresh] or [First]; a package whose tests need more has a flag of its own,
// whose name ends in "seed". No other randomness decides what a test does.
package seeds
