// Package java builds typical Kafka Streams and Spring for Kafka applications and runs them against
// a server. Both frameworks copy the headers of consumed records to their output. The package also
// runs Kafka's command-line tools and its share consumer.
//
// The tests need JDK 25 and Maven, which downloads the libraries on the first run.
package java
