"""Three members of a share group, on librdkafka, that work until they are killed.

tracker_test.go says what they print. The client hides broker failures, so any exception ends
the program. Arguments: addresses, the name of both topic and group, the version of librdkafka.
"""

import itertools
import os
import sys
import threading
import time
import traceback

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer, libversion

POLL_SECONDS = 0.1
POLL_RECORDS = 20
POLLS_BEFORE_CLOSE = 5


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())  # One write: threads do not mix.


class Member:
    def __init__(self, name, mode):
        self.name = name
        self.consumer = ShareConsumer({
            "bootstrap.servers": sys.argv[1],
            "group.id": sys.argv[2],
            "share.acknowledgement.mode": mode,
            "max.poll.records": POLL_RECORDS,
        })
        self.consumer.subscribe([sys.argv[2]])

    def poll(self):
        records = list(self.consumer.poll(POLL_SECONDS))
        for record in records:
            if record.error():
                raise KafkaException(record.error())
        return records

    def accept_all(self):
        def heard(offsets, error):
            for partition, some in offsets.items():
                for offset in some:
                    self.tell(error, partition.partition, offset)

        self.consumer.set_acknowledgement_commit_callback(heard)
        while True:
            for record in self.poll():
                self.work(record, "accept")

    def judge(self, polls=float("inf")):
        """Acknowledges all records of the given number of non-empty polls."""
        while polls > 0:
            records = self.poll()
            if not records:
                continue
            polls -= 1
            ended = {}
            for record in records:
                verdict = verdict_of(record)
                self.work(record, verdict.name.lower())
                self.consumer.acknowledge(record, verdict)
                if verdict != AcknowledgeType.RELEASE:
                    ended.setdefault(record.partition(), []).append(record.offset())
            for partition, error in self.consumer.commit_sync().items():
                for offset in ended.get(partition.partition, []):
                    self.tell(error, partition.partition, offset)

    def leave_in_the_middle(self):
        """Closes while holding records, but no redelivered ones: they might reach the limit."""
        self.judge(POLLS_BEFORE_CLOSE)
        for record in self.poll():
            drops = record.delivery_count() == 1
            self.work(record, "drop" if drops else "accept")
            if not drops:
                self.consumer.acknowledge(record, AcknowledgeType.ACCEPT)
        self.consumer.close()

    def work(self, record, verdict):
        say(verdict, self.name, record.partition(), record.offset(), record.delivery_count(),
            record.value().decode())
        time.sleep(0.001)

    def tell(self, error, partition, offset):
        if error is None:
            say("confirmed", self.name, partition, offset)
        else:
            say("refused", self.name, partition, offset, 0, error.args[0].name())


def verdict_of(record):
    if record.offset() % 7 == 0 and record.delivery_count() == 1:
        return AcknowledgeType.RELEASE
    return AcknowledgeType.REJECT if record.offset() % 11 == 0 else AcknowledgeType.ACCEPT


def keep_alive(name, mode, life):
    """Starts a new member whenever the previous one has closed."""
    try:
        for n in itertools.count():
            life(Member(f"{name}-{n}", mode))
    except Exception:
        traceback.print_exc()
        os._exit(1)


if libversion()[0] != sys.argv[3]:
    sys.exit(f"librdkafka is {libversion()[0]}, want {sys.argv[3]}")
for kind in (
    ("implicit", "implicit", Member.accept_all),
    ("explicit", "explicit", Member.judge),
    ("leaver", "explicit", Member.leave_in_the_middle),
):
    threading.Thread(target=keep_alive, args=kind).start()
