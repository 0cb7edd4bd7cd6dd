"""Servers that refuse everything as an overloaded Conclave does. A real one cannot be kept in that state reliably."""
import concurrent.futures
import contextlib
import http.server
import json
import threading

import grpc

ETCD_TEXT = "etcdserver: too many requests"
NATIVE_TEXT = "OVERLOADED: the server is overloaded; nothing was done: try again later"
# Clients ask this first, and go on if it is unknown.
SURVEY = ("/conclave.v1.Endpoint/", "/v1/endpoint/")


class GrpcRefusals(grpc.GenericRpcHandler):
    def service(self, details):
        if details.method.startswith(SURVEY):
            return None
        text = ETCD_TEXT if details.method.startswith("/etcd") else NATIVE_TEXT
        return grpc.stream_stream_rpc_method_handler(lambda _, context: context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, text))


class JsonRefusals(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        native = {"code": 8, "message": NATIVE_TEXT, "details": [{"reason": "OVERLOADED"}]}
        status, body = 429, {"code": 8, "message": ETCD_TEXT} if self.path.startswith("/v3/") else native
        if self.path.startswith(SURVEY):
            status, body = 404, {}
        encoded = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(encoded)))
        self.end_headers()
        self.wfile.write(encoded)

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def overloaded_servers():
    """Yields the endpoints for gRPC and for JSON."""
    rpc = grpc.server(concurrent.futures.ThreadPoolExecutor(8), handlers=[GrpcRefusals()])
    rpc_port = rpc.add_insecure_port("127.0.0.1:0")
    rpc.start()
    web = http.server.ThreadingHTTPServer(("127.0.0.1", 0), JsonRefusals, bind_and_activate=False)
    web.request_queue_size = 256
    web.server_bind()
    web.server_activate()
    threading.Thread(target=web.serve_forever, daemon=True).start()
    try:
        yield f"127.0.0.1:{rpc_port}", f"127.0.0.1:{web.server_port}"
    finally:
        web.shutdown()
        web.server_close()
        rpc.stop(0).wait()
