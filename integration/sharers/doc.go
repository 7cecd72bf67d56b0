// Package sharers tests share groups with real clients: franz-go by its own tests, Java's
// KafkaShareConsumer from 4.2 on, and librdkafka's preview through Confluent's package for Python.
//
// By itself it runs franz-go and librdkafka against one broker; ../java has the newest Java client
// and Kafka's tools. With -sharers.all, as `make clients` passes it, it adds the older Java
// clients, and runs each library against three brokers that are killed in the middle of the work.
// It also runs TestADayOfAQueue, whose length -sharers.day sets.
//
// It needs Python 3 with pip, and for Java a JDK and Maven. The tests fetch the libraries.
package sharers
