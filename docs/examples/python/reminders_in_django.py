"""An invoice and its reminder in one transaction, and one worker for two queues."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from chronosdb import Client, Job, Queue
from django.db import close_old_connections, connection, models, transaction
from opentelemetry import trace

tracer = trace.get_tracer(__name__)


def issue(invoice: models.Model, reminders: Queue) -> None:
    with transaction.atomic():
        invoice.save()
        reminders.add({"invoice": 7}, id="invoice-7", delay="14d", tx=connection)


def work(client: Client, charge: Callable[[Job], None], send: Callable[[Job], None]) -> None:
    charges, mails = client.queue("charges"), client.queue("mails")

    @contextmanager
    def observe(job: Job) -> Iterator[None]:
        close_old_connections()  # as Django does before a request
        with tracer.start_as_current_span(job.topic):
            yield

    client.work(charges.handle(charge, concurrency=2), mails.handle(send), around=observe)
