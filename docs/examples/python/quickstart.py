"""Schedules, cancels and consumes records, and runs a queue worker, with confluent-kafka."""

import os

from confluent_kafka import (
    AcknowledgeType,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    ShareConsumer,
)

BOOTSTRAP = os.environ.get("CHRONOS_BOOTSTRAP") or "127.0.0.1:9092"
REMINDERS = "quickstart-reminders"
JOBS = "quickstart-jobs"


def send(producer: Producer, topic: str, value: str, headers: dict[str, str]) -> int | None:
    """Sends one record, waits for the acknowledgement, and returns the offset."""
    reports: list[Message] = []
    producer.produce(
        topic,
        value.encode(),
        headers=list(headers.items()),
        on_delivery=lambda _, report: reports.append(report),
    )
    producer.flush()
    if error := reports[0].error():
        raise KafkaException(error)
    return reports[0].offset()


def text(record: Message) -> str:
    """Returns the value of a consumed record, or raises the error that it carries."""
    if error := record.error():
        raise KafkaException(error)
    return (record.value() or b"").decode()


def schedule(producer: Producer) -> None:
    headers = {"chronos-schedule-delay": "14d", "chronos-schedule-id": "invoice-7"}
    offset = send(producer, REMINDERS, "pay invoice 7", headers)
    print(f"scheduled invoice-7, offset {offset}")

    send(producer, REMINDERS, "", {"chronos-schedule-cancel": "invoice-7"})
    print("cancelled invoice-7")

    try:
        send(producer, REMINDERS, "never stored", {"chronos-schedule-delay": "soon"})
    except KafkaException as exception:
        error: KafkaError = exception.args[0]
        if error.code() != KafkaError.INVALID_RECORD:
            raise
        print(f"rejected: {error.str()}")

    offset = send(producer, REMINDERS, "tea is ready", {"chronos-schedule-delay": "2s"})
    print(f"scheduled tea, offset {offset}")


def consume() -> None:
    """Waits for one record. The consumer needs no setting for scheduled records."""
    consumer = Consumer({
        "bootstrap.servers": BOOTSTRAP,
        "group.id": "quickstart-readers",
        "auto.offset.reset": "earliest",
    })
    consumer.subscribe([REMINDERS])
    while (record := consumer.poll(1.0)) is None:
        pass
    print(f"received: {text(record)}")
    consumer.close()


def work() -> None:
    """Fails the first attempt at a job, and returns after the second attempt."""
    worker = ShareConsumer({
        "bootstrap.servers": BOOTSTRAP,
        "group.id": JOBS,
        "share.acknowledgement.mode": "explicit",
        "max.poll.records": 1,  # The lock of a job runs from the poll, also while the job waits.
    })
    worker.subscribe([JOBS])
    done = False
    while not done:
        for job in worker.poll(1.0):
            done = job.delivery_count() != 1
            print(f"attempt {job.delivery_count()}: {text(job)}: {'done' if done else 'failed'}")
            worker.acknowledge(job, AcknowledgeType.ACCEPT if done else AcknowledgeType.RELEASE)
            for error in worker.commit_sync().values():
                if error:
                    raise KafkaException(error)
    worker.close()


def main() -> None:
    producer = Producer({
        "bootstrap.servers": BOOTSTRAP,
        "enable.idempotence": True,  # Keeps a cancellation behind its record.
        "message.timeout.ms": 30_000,
        "partitioner": "murmur2_random",  # Puts a key in the same partition as HTTP and Java do.
    })
    schedule(producer)
    consume()
    send(producer, JOBS, "send the newsletter", {"chronos-schedule-delay": "1s"})
    work()


if __name__ == "__main__":
    main()
