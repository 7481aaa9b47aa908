"""A store with versions: versions.py PORT MODE.

`/v1/kv/KEY` is the part of Consul's API that the example in HTTP-SQL.md uses. `/jobs/KEY` writes in the background, and
its answer names a job to poll. Mode `blind` ignores versions. Mode `touchy` changes a version at random, without a
change of the value. Mode `odd` answers the keys 1 to 5 in unusual ways.
"""

import http.server
import json
import random
import sys
import threading
import time
import urllib.parse

port, mode = int(sys.argv[1]), sys.argv[2]
values, versions, jobs, lock = {}, {}, [], threading.Lock()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self, status, body, headers=()):
        data = json.dumps(body).encode()
        self.send_response(status)
        for name, value in {"Content-Length": len(data), **dict(headers)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    def store(self, key, value):
        values[key], versions[key] = value, versions.get(key, 0) + 1

    def job(self, number):
        job = jobs[number]
        job["polls"] += 1
        if job["key"] == "2":
            return self.answer(429, "slow down")
        if job["polls"] == 3 and job["key"] != "1":
            self.store(job["key"], job["value"])
            job["state"] = "done"
        return self.answer(200, job)

    def serve(self):
        path, _, query = self.path.partition("?")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fields, key = dict(urllib.parse.parse_qsl(query)), path.split("/")[-1]
        odd = key if mode == "odd" else None
        if path == "/v1/catalog/nodes":
            return self.answer(200, [])
        if path == "/job":
            return self.job(int(fields["number"]))
        if path.startswith("/jobs/"):
            jobs.append({"key": key, "value": int(body), "state": "running", "polls": 0})
            # The client must stay at its node, whatever the host is.
            return self.answer(202, {}, {"Location": f"http://localhost:0/job?number={len(jobs) - 1}"})
        if self.command == "GET":
            if odd == "1":
                return self.answer(503, "no leader")
            if values.get(key) is None:
                return self.answer(404, "")
            version = versions[key]
            if odd == "4" or mode == "touchy" and random.random() < 0.2:
                versions[key] += 1
            return self.answer(200, values[key], {} if odd == "5" else {"X-Consul-Index": version})
        if "cas" in fields:
            if odd == "2":
                return self.answer(503, "no leader")
            if odd == "3":
                self.close_connection = True
                return None
            if int(fields["cas"]) != (0 if values.get(key) is None else versions[key]) and mode != "blind":
                return self.answer(200, False)
        self.store(key, int(body) if self.command == "PUT" else None)
        return self.answer(200, True)

    def locked(self):
        # Let other clients come between the read and the write of a cas.
        time.sleep(0.005 if "cas=" in self.path else 0)
        with lock:
            self.serve()

    do_GET = do_PUT = do_POST = do_DELETE = locked


http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()
