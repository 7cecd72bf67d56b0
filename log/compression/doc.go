// Package compression compresses and decompresses the records of a batch with Kafka's four codecs.
//
// Its output is readable by every Kafka client. Its input is untrusted: decompression stops at a
// limit that the caller sets, and no allocation is sized by an unverified length. The package keeps
// no state except pools of encoders and decoders.
package compression
