package com.chronosdb.clients;

import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * An ordinary worker with the client's default settings, for integration/shareclients. It prints each
 * job that it has run, with its start and end in Unix microseconds, and closes its consumer on SIGTERM.
 * Arguments: addresses, the name of both topic and group, the milliseconds that a job takes.
 */
public final class JobWorker {
    private static volatile boolean stopping;

    private JobWorker() {}

    private static long microseconds() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    public static void main(String[] args) throws InterruptedException {
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));
        Map<String, Object> config = Map.of(
                "bootstrap.servers", args[0], "group.id", args[1], "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            while (!stopping) {
                for (var job : consumer.poll(Duration.ofMillis(200))) {
                    long start = microseconds();
                    Thread.sleep(Long.parseLong(args[2]));
                    System.out.println(job.value() + " " + start + " " + microseconds());
                    boolean failed = job.value().startsWith("failing-")
                            || job.value().startsWith("flaky-") && job.deliveryCount().orElseThrow() == 1;
                    consumer.acknowledge(job, failed ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                }
            }
        } finally {
            closed.complete(null);
        }
    }
}
