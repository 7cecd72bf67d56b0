// Package record has the rules for a record's options, which chronos produce, chronos schedule put,
// chronos apply and the HTTP API share.
//
// Options lists the spellings of each option. Check predicts what a partition's leader does with a
// record, by running the leader's code. The package sends nothing and reads no clock. Each caller
// decides whether a warning is an error. The first two check a record only after they have sent it,
// because a server of another version may accept what this binary refuses.
package record
