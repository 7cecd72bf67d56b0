// Package drivers gives the workload one interface to the producers and consumers of franz-go,
// librdkafka and the Java client. A driver decides nothing: it passes on records, and reports what
// its library tells the application. Each client has its library's default timeouts and retries,
// unless its Settings have a DeliveryTimeout.
//
// All clients of librdkafka run in one process of driver.py, and those of Java in one of
// Driver.java in integration/java. Both read commands and print reports, as lines with tabs between
// the fields. A command begins with its ID and its client's name, and each client runs its commands
// in order:
//
//	producer CONFIG=VALUE...
//	consumer TOPIC PARTITION CONFIG=VALUE...   subscribes if the partition is -1
//	send TOPIC PARTITION VALUE HEADER=VALUE...
//	init, begin, commit, abort, close
//
// Each command gets one of the first two reports:
//
//	done ID OFFSET                             the offset is negative if there is none
//	failed ID TEXT
//	read CLIENT PARTITION OFFSET VALUE
//
// A driver exits at the end of its input.
package drivers
