// Package lent lends memory for bytes on their way between brokers. New memory for each message is
// cleared, faulted in and collected, which was a quarter of a broker's work.
//
// To give nothing back is safe: it is collected.
package lent
