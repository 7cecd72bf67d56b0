// Package shareclients tests share groups with real clients: franz-go through its own test suite,
// Java's KafkaShareConsumer from 4.2 on, and librdkafka's preview through Confluent's Python
// package.
//
// With -short=false it runs franz-go and librdkafka against one broker, and a franz-go worker that
// takes batches against three. integration/java covers the newest Java client and Kafka's tools.
// With -shareclients.all, which `make clients` passes, it adds the older Java clients and runs each
// library against three brokers that are killed under load. That flag also enables
// TestOrderAndLimitsSurviveKills, and TestADayOfAQueue, whose length -shareclients.day sets.
//
// The tests need Python 3 with pip, a JDK and Maven for Java, and Node.js for the day. They
// download the client libraries.
//
// The day takes Java and franz-go workers through deployments, rolling restarts, drains, added
// partitions and scaling to zero. It prints how many jobs ran twice, by cause. The quick starts'
// HTTP workers run jobs of 90 s meanwhile, and none of those may run twice.
//
//	go test ./integration/shareclients -v -run ADay -shareclients.all -shareclients.day 5m
package shareclients
