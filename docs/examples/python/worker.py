"""A queue worker that pulls jobs over HTTP, with only the standard library."""

import base64, json, logging, os, signal, threading, time
from concurrent.futures import ThreadPoolExecutor, as_completed, wait
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

URLS = (os.environ.get("BROKER_URLS") or "http://127.0.0.1:8080").split(",")
QUEUE, CONCURRENCY = "quickstart-mails", 4
HEADERS = {"Content-Type": "application/json"}
if login := os.environ.get("BROKER_LOGIN"):
    HEADERS["Authorization"] = "Basic " + base64.b64encode(login.encode()).decode()
broker, stopping = 0, threading.Event()

def handle(job: dict[str, Any], cancelled: threading.Event) -> None:
    """Put your work here. An exception fails the attempt."""
    mail = json.loads(job["value"])
    logging.info("attempt %d: mail to %s", job["attempt"], mail["to"])
    if "@" not in mail["to"]:
        raise ValueError(f"{mail['to']} is not an address")
    if cancelled.wait(mail["seconds"]):
        raise RuntimeError("cancelled")

def post(route: str, **body: str) -> Any:
    global broker
    while not (stopping.is_set() and route == "receive"):
        tried = broker
        url = f"{URLS[tried]}/v1/shares/{QUEUE}/{route}"
        request = Request(url, json.dumps(body).encode(), HEADERS)
        try:
            with urlopen(request, timeout=10) as response:
                return json.load(response)
        except (OSError, HTTPException) as error:
            retried = (404, 429) if route == "receive" else (429,)  # The queue may not exist yet.
            if isinstance(error, HTTPError) and error.code < 500 and error.code not in retried:
                problem = f"{route}: {error.code} {error.read().decode()}"
                if route == "receive":
                    raise RuntimeError(problem) from None
                logging.error(problem)
                return None
            logging.warning("%s: %s; trying again", url, error)
        broker = (tried + 1) % len(URLS)
        time.sleep(1)
    return {"jobs": []}

def work() -> None:
    """Runs one job at a time in a second thread, and extends its lock meanwhile."""
    with ThreadPoolExecutor(1) as runner:
        while not stopping.is_set():
            received = post("receive", wait="5s")
            for job in received["jobs"]:
                cancelled = threading.Event()
                running = runner.submit(handle, job, cancelled)
                while wait([running], received["lock_ms"] / 3000).not_done:
                    if (post("extend", receipt=job["receipt"]) or {}).get("cancelled"):
                        cancelled.set()
                if error := running.exception():
                    post("fail", receipt=job["receipt"], reason=repr(error)[:2048])
                else:
                    post("complete", receipt=job["receipt"])

logging.basicConfig(level=logging.INFO, format="%(message)s")
for number in signal.SIGINT, signal.SIGTERM:
    signal.signal(number, lambda *_: stopping.set())
with ThreadPoolExecutor(CONCURRENCY) as pool:
    for loop in as_completed([pool.submit(work) for _ in range(CONCURRENCY)]):
        stopping.set()  # If one loop fails, the others finish their jobs.
        loop.result()
