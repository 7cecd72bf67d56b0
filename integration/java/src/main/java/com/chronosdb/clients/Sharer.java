package com.chronosdb.clients;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Three members of a share group that work until they are killed, while integration/shareclients kills
 * brokers; tracker_test.go there says what they print. The client hides broker failures, so any
 * exception ends the program. Arguments: addresses, the name of both topic and group.
 */
public final class Sharer {
    private static final Duration POLL = Duration.ofMillis(100);
    private static final int POLL_RECORDS = 20;
    private static final int POLLS_BEFORE_CLOSE = 5;

    private interface Life {
        void live(Sharer member) throws Exception;
    }

    private final String name;
    private final KafkaShareConsumer<String, String> consumer;
    private final Set<String> renewed = new HashSet<>();

    private Sharer(String[] args, String name, String mode, String acquire) {
        this.name = name;
        Map<String, Object> config = Map.of(
                "bootstrap.servers", args[0], "group.id", args[1], "max.poll.records", POLL_RECORDS,
                "share.acknowledgement.mode", mode, "share.acquire.mode", acquire,
                // With a record limit, the client polls brokers in turn and waits at each empty one.
                "fetch.max.wait.ms", acquire.equals("record_limit") ? 50 : 500);
        consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(args[1]));
    }

    public static void main(String[] args) {
        start(args, "implicit", "implicit", "batch_optimized", Sharer::acceptAll);
        start(args, "explicit", "explicit", "record_limit", member -> member.judge(Long.MAX_VALUE));
        start(args, "leaver", "explicit", "record_limit", Sharer::leaveInTheMiddle);
    }

    /** Starts a new member whenever the previous one has closed. */
    private static void start(String[] args, String name, String mode, String acquire, Life life) {
        new Thread(() -> {
            try {
                for (int n = 0; ; n++) {
                    life.live(new Sharer(args, name + "-" + n, mode, acquire));
                }
            } catch (Exception e) {
                e.printStackTrace();
                System.exit(1);
            }
        }).start();
    }

    private void acceptAll() throws InterruptedException {
        consumer.setAcknowledgementCommitCallback((offsets, error) -> offsets.forEach((partition, some) -> {
            for (long offset : some) {
                tell(error, partition.partition(), offset);
            }
        }));
        while (true) {
            for (var record : consumer.poll(POLL)) {
                work(record, "accept");
            }
        }
    }

    /** Acknowledges all records of the given number of non-empty polls. */
    private void judge(long polls) throws InterruptedException {
        while (polls > 0) {
            var records = consumer.poll(POLL);
            if (records.isEmpty()) {
                continue;
            }
            if (records.count() > POLL_RECORDS) {
                throw new IllegalStateException(records.count() + " records are more than max.poll.records");
            }
            polls--;
            Map<Integer, List<Long>> ended = new HashMap<>();
            for (var record : records) {
                AcknowledgeType verdict = verdict(record);
                work(record, verdict.name().toLowerCase(Locale.ROOT));
                consumer.acknowledge(record, verdict);
                if (verdict == AcknowledgeType.ACCEPT || verdict == AcknowledgeType.REJECT) {
                    ended.computeIfAbsent(record.partition(), p -> new ArrayList<>()).add(record.offset());
                }
            }
            consumer.commitSync().forEach((partition, error) -> {
                for (long offset : ended.getOrDefault(partition.partition(), List.of())) {
                    tell(error.orElse(null), partition.partition(), offset);
                }
            });
        }
    }

    private AcknowledgeType verdict(ConsumerRecord<String, String> record) {
        if (record.offset() % 7 == 0 && record.deliveryCount().orElseThrow() == 1) {
            return AcknowledgeType.RELEASE;
        }
        if (record.offset() % 11 == 0) {
            return AcknowledgeType.REJECT;
        }
        if (record.offset() % 101 == 0 && renewed.add(record.value())) {
            return AcknowledgeType.RENEW;
        }
        return AcknowledgeType.ACCEPT;
    }

    /** Closes while holding records, but no redelivered ones: they might reach the limit. */
    private void leaveInTheMiddle() throws InterruptedException {
        judge(POLLS_BEFORE_CLOSE);
        for (var record : consumer.poll(POLL)) {
            boolean drops = record.deliveryCount().orElseThrow() == 1;
            work(record, drops ? "drop" : "accept");
            if (!drops) {
                consumer.acknowledge(record);
            }
        }
        consumer.close();
    }

    private void work(ConsumerRecord<String, String> record, String verdict) throws InterruptedException {
        System.out.println(verdict + " " + name + " " + record.partition() + " " + record.offset() + " "
                + record.deliveryCount().orElseThrow() + " " + record.value());
        Thread.sleep(1);
    }

    private void tell(Exception error, int partition, long offset) {
        String where = name + " " + partition + " " + offset;
        System.out.println(error == null
                ? "confirmed " + where
                : "refused " + where + " 0 " + error.getClass().getSimpleName());
    }
}
