from datetime import timedelta

from chronosdb import Client, Job, Queue


def send(job: Job) -> None:
    print("mail to", job.data["to"])  # An exception fails the attempt.


def open_mails(client: Client) -> Queue:
    mails = client.queue("mails")
    mails.declare(attempts=5)  # at each start
    mails.add({"to": "ops@example.org"}, id="digest", cron="0 9 * * *", tz="Europe/Berlin")
    return mails


if __name__ == "__main__":
    mails = open_mails(Client("http://127.0.0.1:8080"))
    mails.add({"to": "ann@example.org"}, id="invoice-7", delay=timedelta(days=14))
    mails.cancel("invoice-7")
    mails.work(send, concurrency=8)  # until SIGTERM
