package com.chronosdb.clients;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.DltHandler;
import org.springframework.kafka.annotation.EnableKafkaRetryTopic;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.retrytopic.TopicSuffixingStrategy;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/**
 * Fails on every record, so that Spring's retry topics pass it on, with its headers, until it is in
 * the dead-letter topic. One listener has a topic for each retry, the other one for all of them, to
 * which a record comes back. Argument: address.
 */
@Configuration
@EnableKafkaRetryTopic
public class RetryTopics {
    private static final List<String> ORDERS = List.of("one", "two", "three", "four");
    private static final CountDownLatch DEAD = new CountDownLatch(2 * ORDERS.size());
    private static final long TIMEOUT_SECONDS = 90;

    private static String address;

    public static void main(String[] args) throws Exception {
        address = args[0];
        Topics topics = new Topics(address);
        topics.create("growing", "fixed");
        topics.sendTwice("growing", ORDERS);
        topics.sendTwice("fixed", ORDERS);
        boolean done;
        try (var context = new AnnotationConfigApplicationContext(RetryTopics.class)) {
            done = DEAD.await(TIMEOUT_SECONDS, TimeUnit.SECONDS);
        }
        // How often each order is in each topic.
        Map<String, Integer> want = Map.of(
                "growing", 1, "growing-retry-0", 1, "growing-retry-1", 1, "growing-dlt", 1,
                "fixed", 1, "fixed-retry", 2, "fixed-dlt", 1);
        boolean right = done;
        for (var topic : want.entrySet()) {
            Map<String, Integer> found = new HashMap<>();
            topics.read(topic.getKey(), new StringDeserializer())
                    .forEach(r -> found.merge(r.value(), 1, Integer::sum));
            for (String order : ORDERS) {
                int times = found.getOrDefault(order, 0);
                if (times != topic.getValue()) {
                    System.err.printf("%s is in %s %d times, not %d%n", order, topic.getKey(), times,
                            topic.getValue());
                    right = false;
                }
            }
        }
        if (!right) {
            System.err.printf("%d orders have not reached their handler%n", DEAD.getCount());
            System.exit(1);
        }
        System.out.printf("%d orders failed three times and are in the dead-letter topics, once%n",
                2 * ORDERS.size());
    }

    /** Has a topic for each retry. */
    static class Growing {
        @RetryableTopic(
                attempts = "3",
                backOff = @BackOff(delay = 100, multiplier = 2),
                topicSuffixingStrategy = TopicSuffixingStrategy.SUFFIX_WITH_INDEX_VALUE)
        @KafkaListener(id = "growing", topics = "growing")
        void listen(ConsumerRecord<String, String> order) {
            throw new IllegalStateException("no stock for " + order.value());
        }

        @DltHandler
        void dead(ConsumerRecord<String, String> order) {
            DEAD.countDown();
        }
    }

    /** Has one topic for all retries. */
    static class Fixed {
        @RetryableTopic(attempts = "3", backOff = @BackOff(delay = 100))
        @KafkaListener(id = "fixed", topics = "fixed")
        void listen(ConsumerRecord<String, String> order) {
            throw new IllegalStateException("no stock for " + order.value());
        }

        @DltHandler
        void dead(ConsumerRecord<String, String> order) {
            DEAD.countDown();
        }
    }

    @Bean
    Growing growing() {
        return new Growing();
    }

    @Bean
    Fixed fixed() {
        return new Fixed();
    }

    @Bean
    KafkaAdmin admin() {
        return new KafkaAdmin(Map.of("bootstrap.servers", address));
    }

    @Bean
    KafkaTemplate<String, String> kafkaTemplate() {
        return new KafkaTemplate<>(new DefaultKafkaProducerFactory<>(
                Map.of("bootstrap.servers", address), new StringSerializer(), new StringSerializer()));
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(
                Map.of("bootstrap.servers", address, "auto.offset.reset", "earliest"),
                new StringDeserializer(), new StringDeserializer()));
        return factory;
    }

    @Bean
    TaskScheduler scheduler() {
        return new ThreadPoolTaskScheduler();
    }
}
