package com.chronosdb.clients;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces, consumes and runs transactions until it is killed, while integration/faults kills
 * brokers; workers_test.go there says what it prints. The client hides broker failures, so any
 * exception ends the program. Arguments: addresses, name.
 */
public final class Worker {
    private static final Duration REST = Duration.ofMillis(100);

    private interface Step {
        void take(int n) throws Exception;
    }

    private Worker() {}

    public static void main(String[] args) {
        String name = args[1];
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", args[0]));
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        repeat(n -> {
            producer.send(new ProducerRecord<>(name, "" + n, "" + n)).get();
            System.out.println("acked " + n);
        });

        config.put("transactional.id", name);
        var transactor = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        transactor.initTransactions();
        repeat(n -> {
            transactor.beginTransaction();
            transactor.send(new ProducerRecord<>(name + "-txn", "" + n, "" + n)).get();
            if (n % 3 == 2) {
                transactor.abortTransaction();
                System.out.println("aborted " + n);
            } else {
                transactor.commitTransaction();
                System.out.println("committed " + n);
            }
        });

        config.putAll(Map.of("group.id", name, "auto.offset.reset", "earliest", "enable.auto.commit", false));
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        repeat(n -> {
            consumer.poll(REST).forEach(record -> System.out.println("read " + record.value()));
            consumer.commitSync();
        });
    }

    private static void repeat(Step step) {
        new Thread(() -> {
            try {
                for (int n = 0; ; n++) {
                    step.take(n);
                    Thread.sleep(REST.toMillis());
                }
            } catch (Exception e) {
                System.out.println("failed: " + e);
                System.exit(1);
            }
        }).start();
    }
}
