package com.chronosdb.clients;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Predicate;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes and reads whole topics of the server under test. */
final class Topics {
    private static final String MESSAGE_ID = "chronos-message-id";
    private static final Duration POLL = Duration.ofMillis(100);

    private final Map<String, Object> server;

    Topics(String address) {
        server = Map.of("bootstrap.servers", address);
    }

    void create(String... names) throws Exception {
        try (Admin admin = Admin.create(server)) {
            List<NewTopic> topics = new ArrayList<>();
            for (String name : names) {
                topics.add(new NewTopic(name, Optional.of(2), Optional.empty()));
            }
            admin.createTopics(topics).all().get();
        }
    }

    /**
     * Sends each value with a unique message ID, and sends all of them again, as a producer does
     * after a lost response.
     */
    void sendTwice(String topic, List<String> values) throws Exception {
        for (int attempt = 0; attempt < 2; attempt++) {
            try (KafkaProducer<String, String> producer =
                    new KafkaProducer<>(server, new StringSerializer(), new StringSerializer())) {
                for (int i = 0; i < values.size(); i++) {
                    var record = new ProducerRecord<>(topic, "key-" + i, values.get(i));
                    record.headers().add(MESSAGE_ID, ("upload-" + i).getBytes(StandardCharsets.UTF_8));
                    producer.send(record).get();
                }
            }
        }
    }

    /** Reads the committed records of a topic, from its start to its current end. */
    <V> List<ConsumerRecord<String, V>> read(String topic, Deserializer<V> values) {
        try (KafkaConsumer<String, V> consumer = fromBeginning(topic, values)) {
            Map<TopicPartition, Long> ends = consumer.endOffsets(consumer.assignment());
            List<ConsumerRecord<String, V>> all = new ArrayList<>();
            while (ends.keySet().stream().anyMatch(p -> consumer.position(p) < ends.get(p))) {
                consumer.poll(POLL).forEach(all::add);
            }
            return all;
        }
    }

    /** Reads committed records until the last expected one arrives or the timeout expires. */
    <V> void follow(
            String topic, Deserializer<V> values, Duration timeout,
            Predicate<ConsumerRecord<String, V>> isLast) {
        Instant end = Instant.now().plus(timeout);
        try (KafkaConsumer<String, V> consumer = fromBeginning(topic, values)) {
            while (Instant.now().isBefore(end)) {
                for (ConsumerRecord<String, V> record : consumer.poll(POLL)) {
                    if (isLast.test(record)) {
                        return;
                    }
                }
            }
        }
    }

    private <V> KafkaConsumer<String, V> fromBeginning(String topic, Deserializer<V> values) {
        Map<String, Object> config = new HashMap<>(server);
        config.put("isolation.level", "read_committed");
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), values);
        List<TopicPartition> partitions = consumer.partitionsFor(topic).stream()
                .map(info -> new TopicPartition(topic, info.partition()))
                .toList();
        consumer.assign(partitions);
        consumer.seekToBeginning(partitions);
        return consumer;
    }
}
