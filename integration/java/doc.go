// Package java builds and runs programs of Kafka Streams and Spring for Kafka against a server, in
// the way their users have them. Both pass on the headers of what they read. It also runs Kafka's
// tools, and its share consumer.
//
// They need a JDK from 17 on and Maven, which gets the libraries at the first run.
package java
