// Package apachekafka runs Apache Kafka for the benchmark and the tests that compare ChronosDB with
// it. It needs Maven and Java 25. pom.xml sets Kafka's version, and mirrormaker.xml that of
// MirrorMaker 2.
package apachekafka
