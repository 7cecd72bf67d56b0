package com.chronosdb.clients;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs producers and consumers for the workload. integration/support/workload/drivers has the protocol. */
public final class Driver {
    private static final Duration POLL = Duration.ofMillis(500);

    private record Command(String id, String client, String verb, List<String> args, AtomicBoolean hasFailed) {
        Map<String, Object> pairsFrom(int first) {
            Map<String, Object> pairs = new HashMap<>();
            for (String field : args.subList(first, args.size())) {
                String[] pair = field.split("=", 2);
                pairs.put(pair[0], pair[1]);
            }
            return pairs;
        }

        void done(long offset) {
            say("done", id, "" + offset);
        }

        /** If its transaction fails meanwhile, send both throws and calls back. */
        void failed(Exception e) {
            boolean isRepeated = hasFailed.getAndSet(true);
            if (isRepeated) {
                return;
            }
            String cause = e.getCause() == null ? "" : ": " + e.getCause();
            say("failed", id, (e + cause).replaceAll("\\s", " "));
        }
    }

    private Driver() {}

    public static void main(String[] args) throws IOException {
        Map<String, BlockingQueue<Command>> clients = new HashMap<>();
        var in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            List<String> fields = List.of(line.split("\t"));
            var command = new Command(fields.get(0), fields.get(1), fields.get(2), fields.subList(3, fields.size()),
                    new AtomicBoolean());
            switch (command.verb()) {
                case "producer", "consumer" -> clients.put(command.client(), start(command));
                case "close" -> clients.remove(command.client()).add(command);
                default -> clients.get(command.client()).add(command);
            }
        }
        System.exit(0);
    }

    private static BlockingQueue<Command> start(Command first) {
        BlockingQueue<Command> commands = new LinkedBlockingQueue<>();
        new Thread(() -> {
            try {
                if (first.verb().equals("producer")) {
                    produce(first, commands);
                } else {
                    consume(first, commands);
                }
            } catch (InterruptedException | RuntimeException e) {
                e.printStackTrace();
                System.exit(1);
            }
        }).start();
        return commands;
    }

    private static void produce(Command command, BlockingQueue<Command> commands) throws InterruptedException {
        var producer = new KafkaProducer<>(command.pairsFrom(0), new StringSerializer(), new StringSerializer());
        command.done(-1);
        while (!command.verb().equals("close")) {
            command = commands.take();
            try {
                execute(producer, command);
            } catch (KafkaException | IllegalStateException e) {
                command.failed(e);
            }
        }
    }

    private static void execute(KafkaProducer<String, String> producer, Command command) {
        switch (command.verb()) {
            case "send" -> {
                send(producer, command);
                return;
            }
            case "init" -> producer.initTransactions();
            case "begin" -> producer.beginTransaction();
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "close" -> producer.close(Duration.ZERO);
            default -> throw new IllegalArgumentException("unknown command: " + command);
        }
        command.done(-1);
    }

    private static void send(KafkaProducer<String, String> producer, Command command) {
        List<String> args = command.args();
        var record = new ProducerRecord<String, String>(args.get(0), Integer.valueOf(args.get(1)), null, args.get(2));
        command.pairsFrom(3).forEach((name, value) -> record.headers().add(name, value.toString().getBytes(UTF_8)));
        producer.send(record, (stored, e) -> {
            if (e == null) {
                command.done(stored.offset());
            } else {
                command.failed(e);
            }
        });
    }

    private static void consume(Command first, BlockingQueue<Command> commands) {
        String topic = first.args().get(0);
        int partition = Integer.parseInt(first.args().get(1));
        try (var consumer = new KafkaConsumer<>(first.pairsFrom(2), new StringDeserializer(), new StringDeserializer())) {
            if (partition < 0) {
                consumer.subscribe(List.of(topic));
            } else {
                consumer.assign(List.of(new TopicPartition(topic, partition)));
            }
            first.done(-1);
            while (commands.isEmpty()) {
                consumer.poll(POLL).forEach(r -> say("read", first.client(), "" + r.partition(), "" + r.offset(), r.value()));
            }
        }
        commands.remove().done(-1);
    }

    private static void say(String... fields) {
        System.out.println(String.join("\t", fields));
    }
}
