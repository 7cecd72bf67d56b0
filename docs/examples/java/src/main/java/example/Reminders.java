package example;

import java.util.HashMap;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ShareKafkaListenerContainerFactory;
import org.springframework.kafka.core.*;
import org.springframework.kafka.listener.ShareConsumerRecordRecoverer;

@SpringBootApplication
public class Reminders {
  public static void main(String[] args) {
    KafkaTemplate<String, String> kafka = SpringApplication.run(Reminders.class, args).getBean(KafkaTemplate.class);
    var reminder = new ProducerRecord<String, String>("mails", "ann@example.org");
    reminder.headers().add("chronos-schedule-id", "invoice-7".getBytes()).add("chronos-schedule-delay", "14d".getBytes());
    kafka.send(reminder).join();
    var paid = new ProducerRecord<String, String>("mails", "");
    paid.headers().add("chronos-schedule-cancel", "invoice-7".getBytes());
    kafka.send(paid).join();
  }

  @KafkaListener(topics = "mails", groupId = "mails", containerFactory = "workers")
  void send(String to) { System.out.println("mail to " + to); } // An exception fails the attempt.

  @Bean
  static ShareKafkaListenerContainerFactory<String, String> workers(KafkaAdmin admin) {
    var configs = new HashMap<>(admin.getConfigurationProperties());
    configs.put("max.poll.records", 1); // Spring acknowledges only after the last job of a poll.
    var factory = new ShareKafkaListenerContainerFactory<>(new DefaultShareConsumerFactory<>(
        configs, StringDeserializer::new, StringDeserializer::new, true));
    factory.setConcurrency(4); // Each thread is a member of the group.
    factory.setShareConsumerRecordRecoverer(ShareConsumerRecordRecoverer.RELEASING); // Retry after an exception.
    return factory;
  }
}
