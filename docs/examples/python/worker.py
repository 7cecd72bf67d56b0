"""A queue worker. It runs until SIGTERM or Ctrl-C."""

import os

from chronosdb import Client, Job


def send(job: Job) -> None:
    """Put your work here. An exception fails the attempt."""
    to = job.data["to"]
    print(f"attempt {job.attempt}: mail to {to}\n", end="", flush=True)  # one write for each line
    if "@" not in to:
        raise ValueError(f"{to} is not an address")
    job.sleep(job.data["seconds"])  # It ends early if the job must stop.


client = Client(os.environ.get("BROKER_URLS") or "http://127.0.0.1:8080")
client.queue("quickstart-mails").work(send, concurrency=4, grace=120)
