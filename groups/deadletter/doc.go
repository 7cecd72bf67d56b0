// Package deadletter writes and reads the records in which share groups put aside what never works.
//
// A letter has the headers of Kafka's KIP-1191, and a message id that follows from what it is
// about. So it may be sent any number of times, by any leader, and is in its topic once. The same
// holds for the record that sends it back.
package deadletter
