"""A webhook for chronos queue push, on port 3000. Usage: endpoint.py HOST SECRET_FILE

It needs only the standard library. In your own endpoint, use a Standard Webhooks library.
"""

import base64, hmac, http.server, pathlib, sys, time

HOST, SECRET_FILE = sys.argv[1:]
KEY = base64.b64decode(pathlib.Path(SECRET_FILE).read_text().removeprefix("whsec_"))


class Endpoint(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        sent = self.headers["Webhook-Timestamp"]
        signed = f"{self.headers['Webhook-Id']}.{sent}.".encode() + body
        want = "v1," + base64.b64encode(hmac.digest(KEY, signed, "sha256")).decode()
        valid = abs(time.time() - int(sent)) < 300 and any(
            hmac.compare_digest(want, got) for got in self.headers["Webhook-Signature"].split())
        if valid:
            print("received", body.decode(), flush=True)
        self.send_response(204 if valid else 401)
        self.end_headers()


http.server.ThreadingHTTPServer((HOST, 3000), Endpoint).serve_forever()
