package com.chronosdb.clients;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A member of a share group that releases every poll with a bad job in it, until it is killed. It
 * prints the jobs of each poll on one line. It changes no default that releasing does not need.
 * Arguments: addresses, the name of both topic and group.
 */
public final class BatchWorker {
    private BatchWorker() {}

    public static void main(String[] args) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", args[0], "group.id", args[1], "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                if (records.isEmpty()) {
                    continue;
                }
                var jobs = new StringJoiner(" ");
                records.forEach(record -> jobs.add(record.value()));
                System.out.println(jobs);
                var verdict = jobs.toString().contains("bad") ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                records.forEach(record -> consumer.acknowledge(record, verdict));
                consumer.commitSync();
            }
        }
    }
}
