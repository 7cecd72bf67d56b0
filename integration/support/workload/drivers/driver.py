"""Runs producers and consumers of librdkafka for the workload. doc.go has the protocol."""

import os
import sys
import threading
import traceback
from queue import Empty, SimpleQueue
from typing import Any, NamedTuple

from confluent_kafka import (
    OFFSET_END,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

REPORT_SECONDS = 0.05
POLL_SECONDS = 0.2
POLL_RECORDS = 1000


class Command(NamedTuple):
    id: str
    client: str
    verb: str
    args: list[str]


def say(*fields: object) -> None:
    os.write(1, ("\t".join(map(str, fields)) + "\n").encode())  # One write: threads do not mix.


def pairs(fields: list[str]) -> dict[str, Any]:
    return dict(field.split("=", 1) for field in fields)


def send(producer: Producer, command: Command) -> None:
    def report(error: KafkaError | None, record: Message) -> None:
        if error is None:
            say("done", command.id, -1 if record.offset() is None else record.offset())
        else:
            say("failed", command.id, error)

    topic, partition, value, *headers = command.args
    producer.produce(
        topic, value.encode(), partition=int(partition), headers=pairs(headers), on_delivery=report
    )


def execute(producer: Producer, command: Command) -> None:
    match command.verb:
        case "send":
            send(producer, command)
            return
        case "init":
            producer.init_transactions()
        case "begin":
            producer.begin_transaction()
        case "commit":
            producer.commit_transaction()
        case "abort":
            producer.abort_transaction()
    say("done", command.id, -1)


def produce(command: Command, commands: SimpleQueue[Command]) -> None:
    producer = Producer(pairs(command.args))
    say("done", command.id, -1)
    while command.verb != "close":
        try:
            producer.poll(0)
        except (KafkaException, SystemError):  # A fatal error also fails each later command.
            traceback.print_exc()
        try:
            command = commands.get(timeout=REPORT_SECONDS if len(producer) else None)
            execute(producer, command)
        except Empty:
            pass
        except KafkaException as error:
            say("failed", command.id, error)


def consume(command: Command, commands: SimpleQueue[Command]) -> None:
    topic, partition, *configs = command.args
    if int(partition) < 0:
        consumer = Consumer(pairs(configs))
        consumer.subscribe([topic])
    else:  # The binding demands a group ID even from a consumer without a group.
        consumer = Consumer({"group.id": "unused", "enable.auto.commit": False, **pairs(configs)})
        consumer.assign([TopicPartition(topic, int(partition), OFFSET_END)])
    say("done", command.id, -1)
    while commands.empty():
        for record in consumer.consume(POLL_RECORDS, POLL_SECONDS):
            if record.error() is None:
                value = (record.value() or b"").decode()
                say("read", command.client, record.partition(), record.offset(), value)
            else:
                print(record.error(), file=sys.stderr)
    consumer.close()
    say("done", commands.get().id, -1)


def crash(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main() -> None:
    threading.excepthook = crash
    clients: dict[str, SimpleQueue[Command]] = {}
    for line in sys.stdin:
        number, client, verb, *args = line.rstrip("\n").split("\t")
        command = Command(number, client, verb, args)
        if verb in ("producer", "consumer"):
            clients[client] = SimpleQueue()
            work = produce if verb == "producer" else consume
            threading.Thread(target=work, args=(command, clients[client]), daemon=True).start()
        elif verb == "close":
            clients.pop(client).put(command)
        else:
            clients[client].put(command)
    os._exit(0)  # Clients that are still closing would wait for brokers that are gone.


if __name__ == "__main__":
    main()
