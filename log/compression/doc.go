// Package compression packs and inflates the records of a batch in Kafka's four codecs.
//
// It writes what every Kafka client reads. What it reads is hostile: inflating stops at a limit
// that the caller names, and nothing is allocated by a length that the input merely claims. It
// keeps no state but pools of codecs.
package compression
