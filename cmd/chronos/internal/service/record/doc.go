// Package record has the rules for a record's options, which chronos produce, chronos schedule put,
// chronos apply and the HTTP API share.
//
// Options lists the spellings of each option. Check predicts what a partition's leader does with a
// record, by running the leader's code. The package sends nothing and reads no clock. Before they
// send a record, all callers refuse a missing unit and an option that the topic would ignore. The
// first two call Check only afterwards, because a server of another version may accept what this
// binary refuses.
package record
