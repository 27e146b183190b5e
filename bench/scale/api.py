"""Requests and watches to one server's Kubernetes API, as its administrator."""

import http.client
import json
import ssl
import threading
import time

JSON = "application/json"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
METADATA = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"


class ApiError(Exception):
    """A request that was refused, or had no response (code 0)."""

    def __init__(self, code, message):
        super().__init__(message)
        self.code = code


class Api:
    """A client for one thread."""

    def __init__(self, server):
        self.server, self.connection = server, None

    def connect(self, timeout):
        folder = self.server.data / "certificates"
        context = ssl.create_default_context(cafile=folder / "ca.crt")
        context.load_cert_chain(folder / "admin.crt", folder / "admin.key")
        return http.client.HTTPSConnection("127.0.0.1", self.server.port, context=context, timeout=timeout)

    def call(self, method, path, body=None, accept=JSON, timeout=60):
        headers = {"Accept": accept, "Content-Type": "application/merge-patch+json" if method == "PATCH" else JSON}
        try:
            self.connection = self.connection or self.connect(timeout)
            if self.connection.sock:
                self.connection.sock.settimeout(timeout)
            self.connection.request(method, path, body and json.dumps(body).encode(), headers)
            response = self.connection.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException) as error:
            self.connection = None
            raise ApiError(0, f"{method} {path}: {error!r}") from error
        if response.status >= 300:
            raise ApiError(response.status, f"{method} {path}: {response.status} {text[:500].decode(errors='replace')}")
        return json.loads(text) if text.startswith(b"{") else text

    def send(self, method, path, body=None, accept=JSON):
        """As `call`, but repeated after a failure of the server or of an idle connection."""
        for attempt in range(5):
            try:
                return self.call(method, path, body, accept)
            except ApiError as error:
                if attempt > 0 and (method, error.code) in [("POST", 409), ("DELETE", 404)]:
                    return None
                if attempt == 4 or 0 < error.code < 500 and error.code != 429:
                    raise
                time.sleep(attempt)
        return None

    def answers(self, method, path, body=None):
        try:
            self.call(method, path, body, timeout=1)
        except ApiError:
            return False
        return True


class Watch:
    """A thread that passes each change after now to `on_event(type, object)`, under `lock`.

    `error` is set if it has missed changes.
    """

    def __init__(self, api, path, lock, on_event):
        self.api, self.path, self.lock, self.on_event, self.error = api, path, lock, on_event, None
        self.version = api.send("GET", f"{path}?limit=1", accept=METADATA)["metadata"]["resourceVersion"]
        threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        try:
            while True:
                try:
                    self.read()
                except (OSError, http.client.HTTPException):
                    pass
                time.sleep(0.1)
        except Exception as error:  # The main thread reports it.
            self.error = f"the watch of {self.path} has failed: {error!r}"

    def read(self):
        connection = self.api.connect(None)
        connection.request("GET", f"{self.path}?watch=1&allowWatchBookmarks=true&resourceVersion={self.version}")
        response = connection.getresponse()
        if response.status >= 500 or response.status == 429:
            return
        if response.status != 200:
            raise ApiError(response.status, response.read())
        for line in response:
            if not line.endswith(b"\n"):
                return
            event = json.loads(line)
            kind, changed = event["type"], event["object"]
            if kind == "ERROR" and changed["code"] >= 500:
                return
            if kind == "ERROR":
                raise ApiError(changed["code"], changed["message"])
            self.version = changed["metadata"]["resourceVersion"]
            if kind != "BOOKMARK":
                with self.lock:
                    self.on_event(kind, changed)
