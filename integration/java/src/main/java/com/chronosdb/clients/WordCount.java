package com.chronosdb.clients;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Counts words with Kafka Streams. The lines have message IDs; each of them becomes several records,
 * which Streams writes with the headers of their line. Arguments: address, processing guarantee.
 */
public final class WordCount {
    private static final List<String> LINES = List.of(
            "to be or not to be", "that is the question", "whether tis nobler in the mind to suffer",
            "or to take arms against a sea of troubles", "and by opposing end them", "to die to sleep");
    private static final Duration TIMEOUT = Duration.ofSeconds(90);

    private WordCount() {}

    public static void main(String[] args) throws Exception {
        Topics topics = new Topics(args[0]);
        String name = "words-" + args[1].replace('_', '-');
        String lines = name + "-lines";
        String counts = name + "-counts";
        topics.create(lines, counts);
        topics.sendTwice(lines, LINES);

        Map<String, Long> want = new TreeMap<>();
        LINES.forEach(line -> words(line).forEach(word -> want.merge(word, 1L, Long::sum)));

        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(lines, Consumed.with(Serdes.String(), Serdes.String()))
                .flatMapValues(WordCount::words)
                .groupBy((key, word) -> word, Grouped.with(Serdes.String(), Serdes.String()))
                .count()
                .toStream()
                .to(counts, Produced.with(Serdes.String(), Serdes.Long()));

        Properties config = new Properties();
        config.put(StreamsConfig.APPLICATION_ID_CONFIG, name);
        config.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, args[0]);
        config.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, args[1]);
        config.put(StreamsConfig.STATE_DIR_CONFIG, System.getProperty("java.io.tmpdir") + "/" + name);
        config.put(StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 100);
        config.put("auto.offset.reset", "earliest");

        Map<String, Long> got = new TreeMap<>();
        try (KafkaStreams streams = new KafkaStreams(builder.build(), config)) {
            streams.start();
            topics.follow(counts, new LongDeserializer(), TIMEOUT, count -> {
                got.put(count.key(), count.value());
                return got.equals(want);
            });
        }
        // Include the records that Streams has written since.
        topics.read(counts, new LongDeserializer()).forEach(count -> got.put(count.key(), count.value()));
        if (!got.equals(want)) {
            System.err.printf("counted %s%nwant    %s%n", got, want);
            System.exit(1);
        }
        System.out.printf("%s: %d words, each with its count%n", args[1], want.size());
    }

    private static List<String> words(String line) {
        return Arrays.asList(line.split(" "));
    }
}
