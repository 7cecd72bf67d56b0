package com.chronosdb.clients;

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Consumer;
import java.util.stream.LongStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.InvalidRecordStateException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Checks the documented behavior of KafkaShareConsumer. Each case has a group and a topic of
 * one partition under its own name. The server has to allow locks of two seconds. Arguments:
 * addresses, and the version of the client that is meant to be on the class path.
 */
public final class Shares {
    private static final Duration POLL = Duration.ofMillis(50);
    /** Shorter than the default lock, so a record redelivered in this time was released. */
    private static final Duration TIMEOUT = Duration.ofSeconds(25);
    private static final int SHORT_LOCK_MS = 2000;
    private static final Map<String, Object> EXPLICIT = Map.of("share.acknowledgement.mode", "explicit");

    private interface Case {
        void run(Shares shares) throws Exception;
    }

    private interface Condition {
        boolean holds() throws Exception;
    }

    private final String servers;
    private final String name;
    private final Admin admin;

    private Shares(String servers, String name, Admin admin) {
        this.servers = servers;
        this.name = name;
        this.admin = admin;
    }

    public static void main(String[] args) throws Exception {
        Map<String, Case> cases = Map.of(
                "implicit", Shares::implicit, "verdicts", Shares::verdicts, "limit", Shares::deliveryLimit,
                "renew", Shares::renew, "late", Shares::late, "committed", Shares::readCommitted,
                "uncommitted", Shares::readUncommitted, "record-limit", Shares::recordLimit,
                "close", Shares::closeInTheMiddle);
        Admin admin = Admin.create(Map.of("bootstrap.servers", args[0]));
        String version = admin.metrics().entrySet().stream()
                .filter(metric -> metric.getKey().name().equals("version"))
                .map(metric -> metric.getValue().metricValue().toString()).findAny().orElseThrow();
        same("the client's version", version, args[1]);
        var threads = Executors.newCachedThreadPool();
        Map<String, Future<?>> runs = new HashMap<>();
        cases.forEach((name, c) -> runs.put(name, threads.submit(() -> {
            Shares shares = new Shares(args[0], name + "-" + version, admin);
            admin.createTopics(List.of(new NewTopic(shares.name, Optional.of(1), Optional.empty()))).all().get();
            shares.configure("share.auto.offset.reset", "earliest");
            c.run(shares);
            return null;
        })));
        int status = 0;
        for (var run : runs.entrySet()) {
            try {
                run.getValue().get();
                System.out.println("ok " + run.getKey());
            } catch (ExecutionException e) {
                System.out.println("FAILED " + run.getKey());
                e.getCause().printStackTrace(System.out);
                status = 1;
            }
        }
        System.exit(status);
    }

    /** A poll accepts the records of the previous poll, and the callback gets each offset. */
    private void implicit() throws Exception {
        send(10);
        try (var member = join(Map.of())) {
            Set<Long> confirmed = new TreeSet<>();
            List<Exception> errors = new ArrayList<>();
            member.setAcknowledgementCommitCallback((offsets, error) -> {
                offsets.values().forEach(confirmed::addAll);
                Optional.ofNullable(error).ifPresent(errors::add);
            });
            same("records", take(member, 10, record -> {}), range(0, 10, 1));
            await("the callback", () -> {
                same("more records", show(member.poll(POLL)), List.of());
                return confirmed.size() == 10;
            });
            same("errors", errors, List.of());
            send(2);
            same("later records", take(member, 2, record -> {}), range(10, 12, 1));
            commit(member);
        }
        awaitStart(12);
    }

    /** Only released records are redelivered. */
    private void verdicts() throws Exception {
        send(6);
        var verdicts = List.of(AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT);
        try (var member = join(EXPLICIT)) {
            same("records", take(member, 6, r -> member.acknowledge(r, verdicts.get((int) r.offset() % 3))),
                    range(0, 6, 1));
            commit(member);
            awaitStart(1);
            same("released records", take(member, 2, member::acknowledge), List.of("1#2", "4#2"));
            commit(member);
        }
        awaitStart(6);
    }

    /** A record that is always released is archived. The releases go with the fetches. */
    private void deliveryLimit() throws Exception {
        configure("share.delivery.count.limit", "3");
        send(1);
        try (var member = join(EXPLICIT)) {
            same("deliveries", take(member, 3, r -> member.acknowledge(r, AcknowledgeType.RELEASE)),
                    List.of("0#1", "0#2", "0#3"));
            commit(member);
            send(1);
            same("the next record", take(member, 1, member::acknowledge), List.of("1#1"));
            commit(member);
        }
        awaitStart(2);
    }

    /** A record that is renewed stays with its member for longer than a lock. */
    private void renew() throws Exception {
        configure("share.record.lock.duration.ms", "" + 2 * SHORT_LOCK_MS);
        send(1);
        try (var member = join(EXPLICIT)) {
            Consumer<ConsumerRecord<String, String>> renew = r -> member.acknowledge(r, AcknowledgeType.RENEW);
            same("the record", take(member, 1, renew), List.of("0#1"));
            same("the lock", member.acquisitionLockTimeoutMs(), Optional.of(2 * SHORT_LOCK_MS));
            Instant end = Instant.now().plusMillis(2 * SHORT_LOCK_MS + 500);
            while (Instant.now().isBefore(end)) {
                commit(member);
                Thread.sleep(200); // The long work.
                same("the renewed record", take(member, 1, renew), List.of("0#1"));
            }
            commit(member);
            same("the renewed record", take(member, 1, member::acknowledge), List.of("0#1"));
            commit(member);
        }
        awaitStart(1);
    }

    /** A lock expires and another member gets the record. The result and callback report that. */
    private void late() throws Exception {
        configure("share.record.lock.duration.ms", "" + SHORT_LOCK_MS);
        send(1);
        List<Exception> heard = new ArrayList<>();
        try (var slow = join(EXPLICIT); var other = join(EXPLICIT)) {
            slow.setAcknowledgementCommitCallback((offsets, error) -> heard.add(error));
            same("the record", take(slow, 1, slow::acknowledge), List.of("0#1"));
            // The other member's lock must outlast two commits, each queued behind a fetch.
            configure("share.record.lock.duration.ms", "" + 4 * SHORT_LOCK_MS);
            // The slow member may prefetch once, and so also get the second delivery.
            String again = take(other, 1, other::acknowledge).get(0);
            same("the other has " + again, List.of("0#2", "0#3").contains(again), true);
            same("the late result", slow.commitSync().values().stream().map(e -> e.map(Object::getClass)).toList(),
                    List.of(Optional.of(InvalidRecordStateException.class)));
            commit(other);
        }
        same("the callback heard " + heard, heard.get(0) instanceof InvalidRecordStateException, true);
        awaitStart(1);
    }

    /** Aborted records, markers and records after an open transaction are not delivered. */
    private void readCommitted() throws Exception {
        configure("share.isolation.level", "read_committed");
        try (var transactor = transactor(); var member = join(Map.of())) {
            transact(transactor); // 0 and 1
            transactor.commitTransaction();
            transact(transactor); // 3 and 4
            transactor.abortTransaction();
            transact(transactor); // 6 and 7
            transactor.commitTransaction();
            transact(transactor); // 9 and 10
            send(1);
            same("committed records", take(member, 4, r -> {}), List.of("0#1", "1#1", "6#1", "7#1"));
            await("all before the open transaction", () -> {
                same("records behind it", show(member.poll(POLL)), List.of());
                return start() == 9;
            });
            transactor.abortTransaction();
            same("the record behind it", take(member, 1, r -> {}), List.of("11#1"));
            await("the end", () -> {
                same("aborted records", show(member.poll(POLL)), List.of());
                return start() == 13;
            });
        }
    }

    /** By default, aborted records and those of open transactions are delivered too. */
    private void readUncommitted() throws Exception {
        try (var transactor = transactor(); var member = join(Map.of())) {
            transact(transactor);
            transactor.abortTransaction();
            transact(transactor);
            same("records", take(member, 4, r -> {}), List.of("0#1", "1#1", "3#1", "4#1"));
            transactor.commitTransaction();
        }
    }

    /** A member acquires at most max.poll.records of a batch. Another gets the next records. */
    private void recordLimit() throws Exception {
        send(30);
        Map<String, Object> config = new HashMap<>(EXPLICIT);
        config.putAll(Map.of("share.acquire.mode", "record_limit", "max.poll.records", 7));
        try (var first = join(config); var second = join(config)) {
            List<String> all = take(first, 1, first::acknowledge);
            same("the first poll", all, range(0, 7, 1));
            // The first member may have prefetched once.
            List<String> next = take(second, 1, second::acknowledge);
            same("the size of the other's poll", next.size(), 7);
            all.addAll(next);
            await("the rest", () -> {
                for (var member : List.of(first, second)) {
                    var records = member.poll(POLL);
                    same("a poll is within the limit", records.count() <= 7, true);
                    records.forEach(member::acknowledge);
                    all.addAll(show(records));
                }
                return start() == 30;
            });
            same("records", all.stream().sorted().toList(), range(0, 30, 1).stream().sorted().toList());
        }
    }

    /** Closing sends the acknowledgements and releases the rest: in implicit mode, a whole poll. */
    private void closeInTheMiddle() throws Exception {
        send(10);
        try (var member = join(EXPLICIT)) {
            same("records", take(member, 10, record -> {
                if (record.offset() < 4) {
                    member.acknowledge(record);
                }
            }), range(0, 10, 1));
        }
        try (var member = join(Map.of())) {
            same("after an explicit member", take(member, 6, r -> {}), range(4, 10, 2));
        }
        try (var member = join(Map.of())) {
            // Kafka reports 3. ChronosDB does not count a delivery that a close interrupted.
            same("after an implicit member", take(member, 6, r -> {}), range(4, 10, 2));
            commit(member);
        }
        awaitStart(10);
    }

    private void configure(String key, String value) throws Exception {
        var group = new ConfigResource(ConfigResource.Type.GROUP, name);
        var set = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(group, List.of(set))).all().get();
    }

    private KafkaProducer<String, String> producer(Map<String, Object> more) {
        Map<String, Object> config = new HashMap<>(more);
        config.putAll(Map.of("bootstrap.servers", servers, "linger.ms", 60_000));
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    private KafkaProducer<String, String> transactor() {
        var producer = producer(Map.of("transactional.id", name));
        producer.initTransactions();
        return producer;
    }

    /** Begins a transaction with two records. */
    private void transact(KafkaProducer<String, String> transactor) throws Exception {
        transactor.beginTransaction();
        send(transactor, 2);
    }

    /** Appends one batch. */
    private void send(int records) throws Exception {
        try (var producer = producer(Map.of())) {
            send(producer, records);
        }
    }

    private void send(KafkaProducer<String, String> producer, int records) throws Exception {
        List<Future<?>> sent = new ArrayList<>();
        for (int i = 0; i < records; i++) {
            sent.add(producer.send(new ProducerRecord<>(name, "job")));
        }
        producer.flush();
        for (Future<?> one : sent) {
            one.get();
        }
    }

    private KafkaShareConsumer<String, String> join(Map<String, Object> more) {
        Map<String, Object> config = new HashMap<>(more);
        config.putAll(Map.of("bootstrap.servers", servers, "group.id", name));
        var member = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        member.subscribe(List.of(name));
        return member;
    }

    /** Polls for at least the given number of records, and returns each as offset#deliveries. */
    private static List<String> take(
            KafkaShareConsumer<String, String> member, int least, Consumer<ConsumerRecord<String, String>> each)
            throws Exception {
        List<String> all = new ArrayList<>();
        await(least + " records", () -> {
            var records = member.poll(POLL);
            records.forEach(each);
            all.addAll(show(records));
            return all.size() >= least;
        });
        return all;
    }

    private static List<String> show(ConsumerRecords<String, String> records) {
        List<String> all = new ArrayList<>();
        records.forEach(record -> all.add(record.offset() + "#" + record.deliveryCount().orElseThrow()));
        return all;
    }

    private static List<String> range(long from, long to, int deliveries) {
        return LongStream.range(from, to).mapToObj(offset -> offset + "#" + deliveries).toList();
    }

    private static void commit(KafkaShareConsumer<String, String> member) {
        same("the result of commitSync", List.copyOf(member.commitSync().values()), List.of(Optional.empty()));
    }

    /** Returns the offset before which all records are done. */
    private long start() throws Exception {
        var info = admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec()))
                .partitionsToOffsetInfo(name).get().get(new TopicPartition(name, 0));
        return info == null ? -1 : info.startOffset();
    }

    private void awaitStart(long offset) throws Exception {
        await("the start offset " + offset, () -> start() == offset);
    }

    private static void await(String what, Condition condition) throws Exception {
        Instant end = Instant.now().plus(TIMEOUT);
        while (!condition.holds()) {
            if (Instant.now().isAfter(end)) {
                throw new AssertionError("waited in vain for " + what);
            }
        }
    }

    private static void same(String what, Object got, Object want) {
        if (!got.equals(want)) {
            throw new AssertionError(what + ": " + got + ", want " + want);
        }
    }
}
